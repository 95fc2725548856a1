#!/usr/bin/env bash
# A restore keeps a file that was moved in, also when the history of its former folder is gone.
. "$(dirname "$0")/../../harness/shell/family.sh"
cluster 1
store inbox/{plain,edited,renamed} docs/sorted
before=$(date --utc +%FT%T.%3NZ)
kepler snapshot create docs before
for file in plain edited renamed; do kepler mv "inbox/$file" "docs/$file"; done
kepler put --quiet --force password docs/edited
kepler mv docs/renamed docs/tax
kepler mv docs/sorted docs/sub/sorted
store docs/new
kepler rm --purge --keep-current -r --force inbox

for point in "$before" before; do
  refuses 'history no longer shows from where' kepler restore -r docs --at "$point"
  lists 'files?prefix=docs/' 'docs/edited docs/plain docs/sorted docs/tax'
done
ok 'files from elsewhere stay and are named, while new files and moves within the folder are undone'
