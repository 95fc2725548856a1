#!/usr/bin/env bash
# A password that an earlier release restored without its second factor works only once the factor is restored too.
. "$(dirname "$0")/../../harness/shell/nodes.sh"
. "$root/tests/vectors/lib.sh"
tar --extract --gzip --file "$vectors/restored-1.tar.gz"
tar --extract --gzip --file "$vectors/family-4.tar.gz" usb/repo password anna.recovery
configure_recorded 1 node-a
configure 1 "BACKUP_DIRS=$work/usb"
start 1

# sign_in USER
sign_in() {
  jq --null-input --arg user "$1" '{$user, password: "password of \($user)"}' |
    curl --fail-with-body --silent --json @- "$KEPLER_URL/v1/sessions"
}

sign_in ben >/dev/null
refuses second-factor-lost sign_in anna
ok 'the password alone signs in only the user who had no second factor'

kepler backup restore "node-a:$work/usb/repo" --password-file password
refuses code-required sign_in anna
printf '%s\n' 'password of anna' "$(sed -n 2p anna.recovery)" | env -u KEPLER_TOKEN kepler login "$KEPLER_URL" --user anna
ok 'a second restore brings the factor back'
