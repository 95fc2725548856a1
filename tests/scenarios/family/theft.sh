#!/usr/bin/env bash
# Keeps a stolen node running, follows the guide's page on a theft, and tries every credential from before.
. "$(dirname "$0")/../../harness/shell/family.sh"
demand aws oathtool script
export S3_ACCESS_KEY=wiki S3_SECRET_KEY=the-chosen-secret

# guide NUMBER: prints a block of the page's commands, with the names of this cluster.
guide() {
  awk -v wanted="$1" '/^```/ { fences++; next } fences == 2 * wanted - 1' "$root/docs/guide/THEFT.md" |
    sed "s/^sudo //; s/attic/n3/; s|nas:/mnt|n1:$work|"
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
  for node in 1 2; do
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

# beside_n1 COMMAND...: runs it with the variables of n1, whose token is that from before the theft.
beside_n1() { DATA_DIR=kepler-data/n1 HTTP_PORT=3001 API_TOKEN_FILE=n1.token saved "$@"; }
lock_out() { beside_n1 kepler cluster lock-out "$@"; }
cabin() { HOME=$work/cabin XDG_CONFIG_HOME=$work/cabin/.config saved env -u CLUSTER_KEY kepler "$@"; }

# Reads the secrets that n1 has saved. In CBOR, `x@` precedes a text of 64 bytes, and `x0` one of 48.
learn_secrets() {
  [[ $(tr -cd '[:print:]' <kepler-data/n1/lock-out) =~ x@([0-9a-f]{64})x0([0-9a-f]{48}) ]]
  new_key=${BASH_REMATCH[1]}
  api_token=${BASH_REMATCH[2]}
  KEPLER_TOKEN=$api_token
}

# has_no_new_secret PATH...
has_no_new_secret() {
  if grep -rlF -e "$new_key" -e "$api_token" "$@"; then fail 'a new secret has leaked'; fi
}

shows_unfinished() {
  curl --silent --oauth2-bearer "$KEPLER_TOKEN" "$KEPLER_URL/v1/health" |
    jq --exit-status '[.problems[].kind] | index("lock-out-unfinished") and (index("api-tokens") | not)'
}

# interrupt STOLEN CHECK...: sends the command's requests up to its last, and kills n1 after each.
interrupt() {
  local step request="\"stolen\": [\"$1\"], \"lost\": true"
  request+=", \"identities\": $(api POST cluster/lock-out "{$request}" | jq .identities)"
  for step in accept send remove retire reset; do
    if [ "$step" = reset ]; then
      eventually kepler key reset --yes
    else
      api POST cluster/lock-out "{$request, \"step\": \"$step\"}"
    fi
    crash 1
    START_PROBE=healthz start 1
    learn_secrets
    refuses 'lock-out is not finished' api POST invitations '{}'
    eventually shows_unfinished
    [ "$step" != accept ] || "${@:2}"
  done
  eventually caught_up 1
}

old_admins_are_refused() {
  local node
  for node in 1 2; do
    eventually caught_up "$node"
    on "$node" answers 401 /v1/me --oauth2-bearer "$old_token"
    refuses 'lock-out is not finished' on "$node" by "$anna" api GET key-reset
    refuses 'lock-out is not finished' on "$node" by "$anna" api POST invitations '{}'
  done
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
old_token=$api_token
install -m 600 <(echo "$old_key") n1.key
install -m 600 <(echo "$old_token") n1.token
configure 1 CLUSTER_KEY= API_TOKEN= CLUSTER_KEY_FILE=n1.key API_TOKEN_FILE=n1.token
for node in 2 3; do configure "$node" "CLUSTER_KEY=$old_key" "API_TOKEN=$old_token"; done
cluster 3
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
eventually caught_up 3
ok 'every credential works, and n3 is stolen while it runs'

refuses 'kepler cluster members' kepler cluster forget typo
refuses 'check the name' lock_out typo --yes
refuses 'a member that stays' lock_out n1 --yes
refuses 'no majority' lock_out n3 --without n2 --yes
refuses 'add --yes' lock_out n3
refuses 'changed since the preview' api POST cluster/lock-out '{"stolen": ["n3"], "step": "accept"}'
[ ! -e kepler-data/n1/lock-out ]
ok 'a refused lock-out changes nothing'

interrupt n3 old_admins_are_refused
eventually lock_out n3 --dry-run
beside_n1 script --quiet --return --command "$(guide 1)" lock-out.log <<<y
saved kepler ls
eventually on 3 by "$old_token" health_says unavailable
on 3 answers 503 /v1/files/ben/b --request PUT --data text --oauth2-bearer "$old_token"
on 3 answers '401|503' /v1/me --oauth2-bearer "$(new_token "{$reader}")"
eventually alive 2 kepler
has_no_new_secret kepler-data/n3 ./*.log
refuses 'keys were reset' laptop put --durability fast password ben/later
echo text >docs/later
eventually grep 'no longer accepts this login' sync.log
! grep -raq ben/later kepler-data/n3 || fail 'the stolen node has got a file'
rm docs/later
crash 3
ok 'the stolen node cannot join, has no new secret, and gets no files from old logins'

crash 2
start 2
NODE_ID=n2 CLUSTER_KEY=$old_key kepler-node --print-config | grep '^CLUSTER_KEY=.*lock-out'
eventually caught_up 1
refuses paused kepler backup run usb
cheap_repository usb/kepler-new
saved bash -ec "$(guide 2 | sed '/ add /s/$/ --password-file password/')" >/dev/null
kepler backup run usb2 --wait
nothing_works
ok 'no credential works, also after restarts with the old settings'

for snapshot in "$foreign_snapshot" "$own_snapshot"; do
  kepler backup restore "n1:$work/usb/kepler" --password-file password --snapshot "$snapshot"
done
nothing_works
ok 'the old backup brings none back'

code=$(saved bash -ec "$(guide 3) --json" | jq '{user: "anna", code, password: "battery staple"}')
by "$(post sessions "$code" | jq --raw-output .token)" kepler user list
sign_in dora
ben=$(on 2 sign_in ben | jq --raw-output .token)
for node in 1 2; do [ "$(on "$node" by "$ben" kepler cat ben/a)" = ben/a ]; done
kill -0 "$sync" || fail 'the sync has not waited for a new login'
refuses 'kepler logout' laptop login http://127.0.0.1:3002 <<<"$ben"
grep -q 'keys were reset' said
laptop logout
laptop login http://127.0.0.1:3002 <<<"$ben"
echo text >docs/later
eventually kepler cat ben/later
kill "$sync"
ok 'people sign in again, and have their files'

invite() { api POST invitations '{}' | jq --raw-output .invitation; }
cabin join --user --name cabin --address 127.0.0.1 "$(invite)"
eventually kepler put --durability all password kept
identity=$(cksum cabin/.local/share/kepler/identity.key)
cabin stop --user
refuses 'add --without cabin' lock_out n3 --yes
lock_out n3 --without cabin --yes
learn_secrets
[ "$(api GET cluster | jq --compact-output .roster.members)" = '["n1","n2"]' ]
has_no_new_secret cabin
cabin join --user "$(invite)"
[ "$(cksum cabin/.local/share/kepler/identity.key)" = "$identity" ]
cabin cat kept | cmp - password
ok 'a machine that was off comes back by an invitation'

eventually cabin cluster lock-out n2 --dry-run
cabin cluster lock-out n2 --yes
learn_secrets
has_no_new_secret kepler-data/n2
crash 2
grep -qx "CLUSTER_KEY=$new_key" cabin/.config/kepler/kepler.env
grep -qx "API_TOKEN=$api_token" cabin/.config/kepler/kepler.env
ok "a user's node locks another out, and its settings get the new secrets without a restart"

refuses 'add --lost' lock_out cabin --yes
stolen_token=$api_token
interrupt cabin answers 401 /v1/me --oauth2-bearer "$stolen_token"
lock_out cabin --lost --yes
saved kepler put password alone
eventually alive 1 kepler
has_no_new_secret cabin ./*.log
cabin stop --user
ok 'the survivor of two locks the other out'
