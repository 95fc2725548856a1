# git clones, commits, packs and finds nothing changed: this project with all its history, or a part of its files.
git() { command git -c user.name=Test -c user.email=test@example.org -c safe.directory='*' -c gc.autoDetach=false "$@"; }

prepare() {
  cp -r "$project/cli/local/src/platform/windows" "$disk/part"
  cd "$disk/part"
  git init -q
  git add .
  git commit -qm first
}

work() {
  # The sample hooks would be most of the small clone's files.
  [ "$FULL" = 1 ] || export GIT_TEMPLATE_DIR=
  git clone -q --no-local "$(scaled "$project" "$disk/part")" clone
  cd clone
  for number in $(seq "$(scaled 20 1)"); do
    echo "$number" >> notes
    git add notes
    git commit -qm "note $number"
  done
  git gc -q
  git status --porcelain | diff /dev/null -
  git rev-parse HEAD > "$disk/head"
}

check() {
  cd clone
  git fsck --full --no-progress
  git status --porcelain | diff /dev/null -
  git rev-parse HEAD | diff "$disk/head" -
}
