#!/usr/bin/env bash
# A snapshot is browsed, and the files that come back are not listed as new.
. "$(dirname "$0")/../../harness/shell/offsite.sh"
target=n1:$work/usb/repo

# list FOLDER PASSWORD
list() {
  jq --null-input --arg backup "$target" --arg snapshot "$snapshot" --arg folder "$1" --arg password "$2" \
    '{from: {$backup, secrets: {$password}}, $snapshot, $folder}' |
    curl --fail-with-body --silent --oauth2-bearer "$api_token" --json @- "$KEPLER_URL/v1/backup-snapshots/folder"
}
names_in() { list "$1" 'correct horse' | jq --raw-output '[.entries[].name] | join(" ")'; }
recent() {
  curl --fail --silent --oauth2-bearer "$api_token" "$KEPLER_URL/v1/recent-files" |
    jq --compact-output '[.files[] | [.file.name, .saved_at, .saved_by]]'
}

cluster 1
anna=$(new_member anna)
for name in anna/letter anna/photos/a anna/photos/b; do kepler --token "$anna" put --quiet - $name <<<$name; done
cheap_repository usb/repo
kepler backup add usb "$target" --password-file password >/dev/null
snapshot=$(kepler backup run usb --wait --json | jq --raw-output .last.id)

before=$(recent)
kepler rm anna/letter anna/photos/a
kepler backup restore usb anna/photos
kepler restore anna/letter
kepler backup restore usb anna --to copy
kepler mv copy/letter copy/renamed
[ "$(recent)" = "$before" ] || fail "Recent has changed from $before to $(recent)"
kepler put --quiet --force - copy/photos/a <<<edited
[[ $(recent) == '[["copy/photos/a",'* ]]
ok 'a restored file is recent only by its saves'

refuses 'did you mean anna/photos?' kepler backup restore usb Anna/fotos
[ "$(names_in anna)" = 'anna/photos/ anna/letter' ]
refuses password list anna wrong
snapshot=none refuses 'no such snapshot' list anna 'correct horse'
mv usb/repo/keys keys
[ "$(names_in anna/photos/)" = 'anna/photos/a anna/photos/b' ]
ok 'the snapshot stays open, but only for its password'
