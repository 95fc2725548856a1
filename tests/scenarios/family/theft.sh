#!/usr/bin/env bash
# Keeps a copy of one node, follows the guide's page on a theft, and tries every credential from before.
. "$(dirname "$0")/../../harness/shell/family.sh"
demand aws oathtool script
export S3_ACCESS_KEY=wiki S3_SECRET_KEY=the-chosen-secret

# guide NUMBER: prints a block of the page's commands, with the names of this cluster.
guide() {
  awk -v wanted="$1" '/^```/ { fences++; next } fences == 2 * wanted - 1' "$root/docs/guide/THEFT.md" |
    sed "s/attic/n4/; s/:3000/:3001/; s|nas:/mnt|n1:$work|"
}
saved() { env -u KEPLER_TOKEN -u KEPLER_URL "$@"; }
laptop() { XDG_CONFIG_HOME=$work/laptop saved kepler "$@"; }
on() { KEPLER_URL=http://127.0.0.1:300$1 "${@:2}"; }
post() { curl --fail-with-body --silent --json "$2" "$KEPLER_URL/v1/$1"; }
sign_in() { post sessions "{\"user\": \"$1\", \"password\": \"correct horse\"}"; }
last_snapshot() { kepler backup status --json | jq --raw-output '.backups[0].last.id'; }

# answers STATUS-PATTERN PATH CURL-FLAG...
answers() {
  local status
  status=$(curl --silent --output answer --write-out '%{http_code}' "${@:3}" "$KEPLER_URL$2")
  [[ $status =~ $1 ]] || fail "$KEPLER_URL$2 ${*:3} answers $status: $(cat answer)"
}

# all_answer STATUS-PATTERN: reads a file with each credential, in each interface that takes it.
all_answer() {
  local token path
  for token in "${keys[@]}" "${links[@]}"; do answers "$1" /v1/files/ben/a --oauth2-bearer "$token"; done
  for token in "${keys[@]}"; do answers "$1" /dav/ben/a --user "${token/./:}"; done
  for token in "${keys[@]}" "wiki.$S3_SECRET_KEY"; do
    answers "$1" /ben/a --aws-sigv4 aws:amz:us-east-1:s3 --user "${token/./:}" --header 'x-amz-content-sha256: UNSIGNED-PAYLOAD'
  done
  for path in "${paths[@]}"; do answers "$1" "$path" --header 'Host: 127.0.0.1:3001'; done
  answers "$1" /v1/unlock --json "$unlock"
  answers "$1" /v1/handover --json "$handover"
  answers "$1" /v1/sessions --json '{"user": "anna", "password": "correct horse"}'
}

nothing_works() {
  local node
  for node in 1 2 3; do
    eventually caught_up "$node"
    eventually is_refused_by "$node"
    on "$node" all_answer '40[13]'
    on "$node" answers 401 /v1/signins/redeem --json "$sign_in_code"
    on "$node" answers 401 /v1/sessions --json "$welcome"
  done
  refuses 'keys were reset' laptop ls
  XDG_CONFIG_HOME=$work/new refuses revoked kepler join --user "$invitation"
}
is_refused_by() { ! on "$1" by "${keys[1]}" api GET me; }

# rotate CLUSTER-KEYS API-TOKENS: one round.
rotate() {
  local node reloads
  for node in 1 2 3; do
    reloads=$(grep -c 'reloaded keys' "n$node.log" || true)
    kill -STOP "$(<"n$node.pid")"
    write_secrets "$node" "$@"
    kill -CONT "$(<"n$node.pid")"
    kill -HUP "$(<"n$node.pid")"
    eventually has_reloaded "$node" "$reloads"
  done
  eventually kepler health
}
has_reloaded() { [ "$(grep -c 'reloaded keys' "n$1.log")" -gt "$2" ]; }
write_secrets() {
  install -m 600 <(tr , '\n' <<<"$2") "n$1.key"
  install -m 600 <(tr , '\n' <<<"$3") "n$1.token"
}

# An earlier cluster leaves a key whose secret does not follow from the master secret.
reader='"grants": [{"right": "read", "on": "ben/"}]'
cluster 1
store ben/a www/a
keys=("root.$api_token" "$(new_token "{$reader}")")
cheap_repository usb/kepler
kepler backup add usb "n1:$work/usb/kepler" --password-file password >/dev/null
kepler backup run usb --wait
foreign_snapshot=$(last_snapshot)
crash 1

old_key=$(kepler key generate)
for node in 1 2 3 4; do
  write_secrets "$node" "$old_key" "$api_token"
  configure "$node" CLUSTER_KEY= API_TOKEN= "CLUSTER_KEY_FILE=n$node.key" "API_TOKEN_FILE=n$node.token"
done
cluster 4
kepler backup restore "n1:$work/usb/kepler" --password-file password
anna=$(new_member anna --admin)
ben=$(new_member ben --home ben)
keys+=("$anna" "$ben" "$(new_token "{$reader}")" "$(by "$ben" new_token '{"grants": []}')")
unlock=$(new_token "{\"kind\": \"link\", \"password\": \"sesame\", $reader}" | jq --raw-input '{token: ., password: "sesame"}')
links=("$(by "$ben" new_token "{\"kind\": \"link\", $reader}")" "$(post unlock "$unlock" | jq --raw-output .token)")
kepler key create --public --read www/
presigned=$(AWS_ACCESS_KEY_ID=${ben%.*} AWS_SECRET_ACCESS_KEY=${ben#*.} aws --endpoint-url "$KEPLER_URL" s3 presign s3://ben/a)
paths=(/v1/files/www/a "${presigned#"$KEPLER_URL"}")
for token in "$api_token" "$ben"; do paths+=("$(by "$token" api POST links '{"name": "ben/a"}' | jq --raw-output .url)"); done
handover=$(by "$ben" api GET handover | jq '{ticket}')
sign_in_code=$(api POST signins '{}' | jq '{code}')
welcome=$(kepler user add cleo --json | jq '{user: "cleo", code, password: "correct horse"}')
invitation=$(api POST invitations '{}' | jq --raw-output .invitation)
laptop login "$KEPLER_URL" <<<"$ben"
mkdir docs
XDG_CONFIG_HOME=$work/laptop env -u KEPLER_TOKEN -u KEPLER_URL kepler sync --two-way docs kepler:ben --watch >sync.log 2>&1 &
sync=$!
eventually test -e docs/a
all_answer 200
new_member dora >dora.key
seed=$(by "$(<dora.key)" api POST second-factor/seed | jq --raw-output .secret)
by "$(<dora.key)" api POST second-factor/enable "{\"password\": \"correct horse\", \"secret\": \"$seed\", \"otp\": \"$(oathtool --totp --base32 "$seed")\"}"
refuses code-required sign_in dora
kepler backup add usb "n1:$work/usb/kepler" --password-file password >/dev/null
kepler backup run usb --wait
own_snapshot=$(last_snapshot)
eventually caught_up 4
crash 4
ok 'every credential works, and n4 is gone with its disk and its settings'

eventually bash -ec "$(guide 1)"
refuses 'kepler cluster members' kepler cluster forget typo
old_token=$api_token
new_key=$(kepler key generate)
api_token=$(kepler key generate)
rotate "$old_key,$new_key" "$old_token,$api_token"
KEPLER_TOKEN=$api_token
rotate "$new_key,$old_key" "$api_token,$old_token"
refuses 'finish the rotation' kepler key reset --yes
rotate "$new_key" "$api_token"
refuses 'add --yes' kepler key reset
by "$anna" api POST invitations '{}' >/dev/null
before_reset=$(new_token "{$reader}")
ok "after the rotation alone, an admin's old key still obtains the new secrets"

crash 3
saved bash -ec "$(guide 2 | head -n 1)" <<<"$api_token"
saved script --quiet --return --command "$(guide 2 | tail -n +2)" /dev/null <<<y
start 3
saved kepler ls
refuses paused kepler backup run usb
cheap_repository usb/kepler-new
saved bash -ec "$(guide 3) --password-file password" >/dev/null
kepler backup run usb --wait
nothing_works
ok 'no credential works, also on the node that was off'

for snapshot in "$foreign_snapshot" "$own_snapshot"; do
  kepler backup restore "n1:$work/usb/kepler" --password-file password --snapshot "$snapshot"
done
nothing_works
ok 'the old backup brings none back'

code=$(saved bash -ec "$(guide 4) --json" | jq '{user: "anna", code, password: "battery staple"}')
by "$(post sessions "$code" | jq --raw-output .token)" kepler user list
sign_in dora
ben=$(on 3 sign_in ben | jq --raw-output .token)
for node in 1 2 3; do [ "$(on "$node" by "$ben" kepler cat ben/a)" = ben/a ]; done
laptop login http://127.0.0.1:3002 <<<"$ben" 2>said
grep -q 'keys were reset' said
grep -q 'may keep the earlier login' said
echo text >docs/later
eventually kepler cat ben/later
kill "$sync"
ok 'people sign in again, and have their files'

START_PROBE=healthz start 4
eventually on 4 by "$old_token" health_says unavailable
on 4 answers 503 /v1/files/ben/b --request PUT --data text --oauth2-bearer "$old_token"
# A node asks for a majority only about a key whose secret it can derive.
on 4 answers 503 /v1/me --oauth2-bearer "$before_reset"
on 4 answers 401 /v1/me --oauth2-bearer "$ben"
alive 3 kepler
ok 'the stolen node cannot join, and cannot derive new keys'
