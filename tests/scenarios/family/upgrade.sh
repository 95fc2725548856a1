#!/usr/bin/env bash
# The data directory of an earlier release keeps its users, certificate, alert and backup.
. "$(dirname "$0")/../../harness/shell/family.sh"
. "$root/tests/vectors/lib.sh"
start_server
start_updater 127.0.0.1
open_archive "${ARCHIVE:-family-1}"
configure_recorded 1 node-a
start 1

# Releases before 0.3.0 have none of these records.
if [ -e access.json ]; then
  still_says access.json access
  by "$(cut -d '#' -f 2 selection.url)" lists files 'Films/film anna/diary'
  [ "$(s3_request GET Films/film --user wiki.app:chosen-secret)" = Films/film ]
  eventually last_update_by node-a
  ok 'owners, the link to a selection, chosen credentials and dynamic DNS still work'
fi

# Releases before 0.4.0 have none of these.
if [ -e ended.url ]; then
  ended='.links[] | .link.id, (.targets[] | {name, fate, ended_at, moved_to})'
  api GET ended-links | jq "$ended" | diff <(jq "$ended" ended-links.json) -
  refuses revoked kepler --token "$(cut -d '#' -f 2 ended.url)" cat anna/final
  for setting in versioning lifecycle policy; do s3_request GET "site?$setting=" | diff "bucket-settings/$setting" -; done
  ok 'the ended link is still listed, and the settings of the bucket keep their form'
fi

still_says users.json user list
refuses 'the name or the password is wrong' on_device new login "$KEPLER_URL" --user ben <<<'password of anna'
on_device new login "$KEPLER_URL" --user ben <<<'password of ben'
for device in ben new; do
  [ "$(on_device $device ls | xargs)" = 'Family/ Films/ ben/' ]
  [ "$(on_device $device cat Films/film)" = Films/film ]
  on_device $device put --quiet password "Family/from-$device"
  refuses 'may not write' on_device $device put password Films/other
  refuses 'there is no file' on_device $device cat anna/diary
  refuses 'may not share' on_device $device share ben/
  refuses 'may not' on_device $device user add dora
done
refuses quota on_device ben put 'files/two chunks' ben/large
on_device ben sync --quiet kepler:Family/files back
diff <(describe files) <(describe back)
[ "$(on_device anna cat anna/diary)" = anna/diary ]
on_device anna user add dora >/dev/null
[ "$(kepler --token "$(cat television.key)" cat Films/film)" = Films/film ]
refuses revoked on_device removed ls
refuses 'the name or the password is wrong' on_device removed login "$KEPLER_URL" --user removed <<<'password of removed'
ok 'passwords, saved logins and keys give the same access'

refuses 'only its owner' on_device ben mv Family/ ben/Family
kepler mv Films/ Movies
[ "$(on_device ben cat Movies/film)" = Films/film ]
kepler mv Movies/ Films
ok 'their permissions are bound to their folders'

# welcome PASSWORD
welcome() {
  jq --arg password "$1" '{user: .user.name, code, $password}' welcome.json |
    curl --fail --silent --show-error --json @- --output /dev/null "$KEPLER_URL/v1/sessions"
}
welcome 'password of cleo'
refuses 'error: 40' welcome 'another password'
on_device cleo login "$KEPLER_URL" --user cleo <<<'password of cleo'
[ "$(on_device cleo ls | xargs)" = 'Family/ cleo/' ]
ok 'the welcome link works once'

# No CA runs, so only the recorded certificate can have this root.
resolve 127.0.0.1
eventually kepler --url "https://$name:9701" --ca-file root.pem ls
ok 'the certificate is served'

still_says alerts.json alert list
kepler alert test
[ -s ntfy ] || fail 'the alert did not reach its URL'
jq '.backups[] |= {name, target, every_secs, append_only, last} + ({options: (.options | values)} // {})' backups.json >settings.json
still_says settings.json backup status
kepler backup run usb --wait
kepler backup check usb
kepler rm Family/from-ben
kepler backup restore "node-a:$PWD/usb/repo" --password-file password
on_device ben cat Family/from-ben | cmp - password
ok 'the alert and the backup still work'
