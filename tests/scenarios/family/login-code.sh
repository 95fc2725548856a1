#!/usr/bin/env bash
# The second factor on the command line: the only admin logs in with codes, and loses her phone.
. "$(dirname "$0")/../../harness/shell/family.sh"
demand oathtool
cluster 1

# anna ARGUMENT...: runs kepler with her saved login.
anna() { env -u KEPLER_TOKEN -u KEPLER_URL kepler "$@"; }
# log_in [CODE]
log_in() { printf '%s\n' 'correct horse' "$@" | anna login "$KEPLER_URL" --user anna; }

welcome=$(kepler user add anna --admin --json | jq '{user: "anna", code, password: "correct horse"}')
phone=$(api POST sessions "$welcome" | jq --raw-output .token)
secret=$(by "$phone" api POST second-factor/seed | jq --raw-output .secret)
factor=$(oathtool --totp --base32 "$secret" | jq --raw-input --arg secret "$secret" '{password: "correct horse", $secret, otp: .}')
recovery_code=$(by "$phone" api POST second-factor/enable "$factor" | jq --raw-output '.codes[0]')
grep -q 'anna .* chosen  *on ' <(kepler user list)

refuses 'on the line after the password' log_in
refuses 'code is wrong' log_in aaaa-aaaa-aaaa-aaaa
if grep KEPLER_TOKEN said; then fail 'a wrong code is answered with advice about tokens'; fi
# The current code was used to turn it on.
log_in "$(oathtool --totp --base32 --now '30 seconds' "$secret")"
log_in "$recovery_code"

refuses 'API token' anna user remove-second-factor anna
anna user remove-second-factor anna --token "$KEPLER_TOKEN"
kepler user list --json | jq --exit-status '.users[0].has_second_factor == false'
log_in
