# shellcheck shell=bash disable=SC2154
# git-annex copies and exports files by WebDAV, and a clone gets them from another node. An export moves each file to a
# name that it does not escape.
export HOME=$disk WEBDAV_USERNAME=root WEBDAV_PASSWORD=$NODE_TOKEN

prepare() {
  git config --global user.name Test
  git config --global user.email test@example.org
  mkdir -p "$disk/tree/sub folder"
  head -c 3000000 /dev/urandom > "$disk/tree/summer 1.jpg"
  echo odd > "$disk/tree/sub folder/köln.txt"
  cp -r "$disk/tree" "$disk/first"
  cd "$disk/first" || return
  git init -q --initial-branch main
  git annex init -q
  git annex add -q .
  git commit -qm files
}

work() {
  cd "$disk/first" || return
  git annex initremote store type=webdav url="$NODE_URL/dav/annex" encryption=none chunk=1MiB
  git annex copy --to store
  git annex initremote plain type=webdav url="$NODE_URL/dav/exported" encryption=none exporttree=yes
  git annex export main --to plain
}

check() {
  diff -r "$disk/tree" exported
  git clone -q "$disk/first" "$disk/second"
  cd "$disk/second" || return
  git annex init -q
  git annex enableremote store url="$NODE_URL/dav/annex"
  git annex get --from store
  diff -r --exclude .git "$disk/tree" .
}
