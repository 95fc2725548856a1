#!/usr/bin/env bash
# The metadata of file managers and a member's own rules are no failures, and keep no deleted folder alive.
. "$(dirname "$0")/../../harness/shell/sync.sh"
member_cluster 1
store=kepler:
litter() { for folder; do touch "$folder"/{.DS_Store,._file,Thumbs.db,Desktop.ini,.directory,.apdisk,.VolumeIcon.icns} "$folder"/$'Icon\r'; done; }

mkdir -p a/anna/{old/inner,ruled,edited}
echo text | tee a/anna/{old/inner,ruled,edited}/file >a/anna/notes
once a b
printf '*.log\n/anna/ruled/.DS_Store\n' >b/.keplerignore
litter b b/anna/{old,old/inner,ruled,edited}
mkdir b/{.AppleDouble,.comments}
touch b/{.AppleDouble,.comments}/notes
touch b/anna/build.log b/anna/edited/.file.swp
once b
says b 'up to date'
[ "$(api '/v1/files?prefix=anna/' | jq '[.files[].name | select(endswith("/") | not)] | length')" = 4 ]
ok "metadata and a member's rules at the top are no failures"

for name in old/.DS_Store old/unmarked/Thumbs.db; do echo view | kepler put --quiet - "anna/$name"; done
once a
rm -r a/anna/{old,ruled,edited}
once a b
[ "$(api '/v1/files?prefix=anna/old' | jq '.files | length')" = 0 ]
[ ! -e b/anna/old ]
ls b/.kepler/trash/*/anna/old/inner/.DS_Store b/anna/ruled/.DS_Store b/anna/edited/.file.swp >/dev/null
ok 'metadata goes to the trash with its folder, unlike a swap file or what a rule matches'
