#!/usr/bin/env bash
# The data directory of an earlier release keeps its users, certificate, alert and backup.
. "$(dirname "$0")/../../harness/shell/oidc.sh"
. "$root/tests/vectors/lib.sh"
start_server
start_updater 127.0.0.1
open_archive "${ARCHIVE:-family-1}"
configure_recorded 1 node-a
configure 1 PUBLIC_URL=
# The mail server uses this certificate.
[ ! -e pebble.pem ] || configure 1 "SSL_CERT_FILE=$PWD/pebble.pem"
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

# Releases before 0.5.0 have none of these.
if [ -e anna.seed ]; then
  demand oathtool mailpit
  refuses 'on the line after the password' log_in_anna
  refuses 'already used' log_in_anna "$(sed -n 1p anna.recovery)"
  log_in_anna "$(sed -n 2p anna.recovery)"
  # The next code stays valid for longest.
  log_in_anna "$(oathtool --totp --base32 --now '30 seconds' "$(<anna.seed)")"
  ok 'the second factor is asked for, and a used recovery code stays used'

  by "$(<stolen.key)" refuses '"status":401' api GET me
  refuses 'paused since the keys were reset' kepler backup run paused
  kepler backup set paused --resume
  kepler backup check paused
  ok 'a key that was reset stays ended, and the paused backup can be resumed'

  local_name=$(jq --exit-status --raw-output .cluster.local_name devices/roaming/.config/kepler/login.json)
  [ "$(on_device roaming cat Films/film)" = Films/film ]
  [ "$(jq --raw-output .cluster.local_name devices/phone/.config/kepler/login.json)" = "$local_name" ]
  read_film=(curl --fail-with-body --silent --oauth2-bearer "$(<home-only.key)" "$KEPLER_URL/v1/files/Films/film")
  [ "$("${read_film[@]}")" = Films/film ]
  refuses 'only in the home network' "${read_film[@]}" --header 'X-Forwarded-For: 198.51.100.7'
  ok 'a login finds its cluster at a learned address, the local name stays, and its key works only at home'

  curl --fail --silent --head --oauth2-bearer "$KEPLER_TOKEN" "$KEPLER_URL/dav/anna/final" | grep -i "^last-modified: $(<uploaded-at)"
  s3_request HEAD anna/final --head >headers
  if grep -i ^x-amz-meta- headers; then fail 'a pinned date shows as S3 metadata'; fi
  ok 'a moved file keeps the date of its upload'

  # The alerts are tested below.
  echo anna@home.test:mail-password >accounts
  mailpit --disable-version-check --smtp-disable-rdns --smtp 127.0.0.1:587 --listen 127.0.0.1:8025 --smtp-require-starttls \
    --smtp-tls-cert pebble.pem --smtp-tls-key pebble.key --smtp-auth-file accounts >mailpit.log 2>&1 &
  eventually curl --silent --request NOOP smtp://127.0.0.1:587
  eventually curl --fail --silent http://127.0.0.1:8025/readyz
fi

# Releases before 0.6.0 have none of these.
if [ -e new.token ]; then
  by "$(sed -n 's/^API_TOKEN=//p' node.env)" refuses '"status":401' api GET me
  ok 'the token of the lock-out replaces the one in the settings'

  start_provider
  signs_in ben
  refuses not-connected signs_in anna
  ok 'the provider signs in the user who has connected it'

  api GET mass-deletions >now.json
  still_has mass-deletions.json now.json
  ok 'the mass deletion is still listed'
fi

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
if [ -e accounts ]; then
  curl --fail --silent http://127.0.0.1:8025/api/v1/messages | jq --exit-status '.messages[0].To[0].Address == "anna@home.test"'
fi
jq '.backups[] |= {name, target, every_secs, append_only, last} + ({options: (.options | values)} // {})' backups.json >settings.json
still_says settings.json backup status
kepler backup run usb --wait
kepler backup check usb
kepler rm Family/from-ben
kepler backup restore "node-a:$PWD/usb/repo" --password-file password
on_device ben cat Family/from-ben | cmp - password
ok 'the alert and the backup still work'
