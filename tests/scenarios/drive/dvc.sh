# shellcheck shell=bash disable=SC2154
# DVC pushes a data set by WebDAV, and a clone pulls it from another node.
export HOME=$disk DVC_SITE_CACHE_DIR=$disk/site DVC_NO_ANALYTICS=1 NO_PROXY='*'

git() { command git -c user.name=Test -c user.email=test@example.org "$@"; }

connect() {
  dvc remote add --local --default store "${NODE_URL/http/webdav}/dav/dvc"
  dvc remote modify --local store user root
  dvc remote modify --local store password "$NODE_TOKEN"
}

prepare() {
  # DVC does not create the folder of its remote.
  mkdir dvc
  dvc config --global core.analytics false
  dvc config --global core.check_update false
  mkdir -p "$disk/first/data/sub folder"
  cd "$disk/first" || return
  head -c 9000000 /dev/urandom > data/large
  echo odd > "data/sub folder/köln 1.txt"
  : > data/empty
  git init -q
  dvc init -q
  dvc add -q data
  git add .
  git commit -qm data
}

work() {
  cd "$disk/first" || return
  connect
  dvc push
  dvc status --cloud --quiet
}

check() {
  git clone -q "$disk/first" "$disk/second"
  cd "$disk/second" || return
  connect
  dvc pull
  diff -r "$disk/first/data" data
}
