#!/usr/bin/env bash
# Users on the command line, through different nodes, and after a restore from a backup.
. "$(dirname "$0")/../../harness/shell/family.sh"
cluster 3

# zoe ARGUMENT...: runs kepler with her saved login.
zoe() { env -u KEPLER_TOKEN -u KEPLER_URL kepler "$@"; }
is_signed_out() { grep -q revoked <(zoe ls 2>&1); }

echo film | kepler put --quiet - Films/a
refuses 'has files already' kepler user add Films
kepler user add 'Zoë B' --home zoe --quota 1MB --write Family --read Films/ --no-links >/dev/null
kepler user link 'zoë b' --json | jq '{user: .user.name, code, password: "correct horse"}' |
  curl --fail --silent --json @- --output /dev/null http://127.0.0.1:3002/v1/sessions
eventually caught_up 3
refuses 'the name or the password is wrong' zoe login http://127.0.0.1:3003 --user 'Zoë B' <<<guess
zoe login http://127.0.0.1:3003 --user 'Zoë B' <password
[ "$(zoe ls | xargs)" = 'Family/ Films/ zoe/' ]
zoe put --quiet password Family/a
refuses 'may not write' zoe put password Films/b
refuses 'may not share' zoe share zoe/

refuses 'write Family/, or make' kepler user add ben --write family
refuses 'nothing was changed' kepler user set 'Zoë B' --revoke Music
kepler user set 'Zoë B' --share zoe --share Family --revoke Films --quota none
eventually caught_up 3
eventually zoe share zoe/
[ "$(zoe ls | xargs)" = 'Family/ zoe/' ]
grep -q 'Zoë B .* chosen .* write Family/.*share Family/' <(kepler user list)
zoe rm Family/a

refuses 'no effect' kepler user set 'Zoë B' --read Family/Taxes
refuses 'could still write' kepler user set 'Zoë B' --read zoe/Taxes
refuses 'no effect' kepler user set 'Zoë B' --admin --no-links
refuses 'not wildcards' kepler user set 'Zoë B' --read 'Films/*'
refuses 'say what to change' kepler user set 'Zoë B'
kepler user add İrem --write Famly --write Family --write Family/Taxes --quota 200 2>said >/dev/null
grep -q 'Famly/ is a new' said
grep -q 'quota of 200 bytes' said
refuses 'no effect' kepler user set irem --revoke Family/Taxes
refuses 'there is a user İrem' kepler user add irem
ok 'a change without effect is refused, and a likely slip is pointed out'

# irem [CODE]: signs a device in, and prints its key.
irem() {
  jq --null-input '{user: "irem", password: "correct horse", code: $ARGS.positional[0]}' --args "$@" |
    curl --fail --silent --show-error --json @- "$KEPLER_URL/v1/sessions" | jq --exit-status --raw-output .token
}
phone=$(irem "$(kepler user link irem --json | jq --raw-output .code)")
laptop=$(irem)
kepler --token "$laptop" user sign-out
refuses revoked kepler --token "$phone" ls
kepler --token "$laptop" ls >/dev/null
kepler user link irem --sign-out >/dev/null
refuses revoked kepler --token "$laptop" ls
refuses 401 irem
kepler user remove irem
ok 'signing out everywhere'

kepler user set 'Zoë B' --admin
eventually zoe user list
invitation=$(zoe invite --json | jq --raw-output .invitation)
kepler user set 'Zoë B' --revoke /
XDG_CONFIG_HOME=$work/new refuses revoked kepler join --user "$invitation"

cheap_repository usb/repo
kepler backup add usb "n1:$work/usb/repo" --password-file password >/dev/null
kepler backup run usb --wait
kepler user remove 'Zoë B'
eventually is_signed_out
grep -q 'deleted .* by Zoë B' <(kepler log Family/a)
grep -q 'Zoë B' <(kepler ls --deleted --long Family)

crash 1 2 3
cluster 1
kepler backup restore "n1:$work/usb/repo" --password-file password
# The restored device is in the new cluster's backup too, as is more than one page of files.
mkdir many
seq 520 | split --lines 1 - many/
kepler sync --quiet many kepler:many
cheap_repository usb/second
kepler backup add usb "n1:$work/usb/second" --password-file password >/dev/null
kepler backup run usb --wait
crash 1
cluster 1
XDG_CONFIG_HOME=$work/owner kepler login
kepler backup restore "n1:$work/usb/second" --password-file password
# Logins of the new cluster and of the lost one both find their certificates.
XDG_CONFIG_HOME=$work/owner KEPLER_URL='' kepler ls >/dev/null
[ "$(zoe ls | xargs)" = 'Family/ zoe/' ]
zoe logout
zoe login http://127.0.0.1:3001 --user 'Zoë B' <password
kepler sync --quiet kepler:many back
diff --recursive many back
kepler user remove 'Zoë B'
kepler user add 'Zoë B' --home other >/dev/null
refuses 'user Zoë B: another user' kepler backup restore "n1:$work/usb/repo" --password-file password
ok "users"
