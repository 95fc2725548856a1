#!/usr/bin/env bash
# A code works once, wrong ones are counted, and no sign-in by password skips the second factor.
. "$(dirname "$0")/../../harness/shell/second-factor.sh"
enrolled() { api GET second-factors | jq --raw-output '[.factors[] | "\(.user):\(.recovery_codes_left)"] | join(" ")'; }

cluster 3
enrol anna
enrol ben --admin
enrol cleo
PASSWORD='a guess' refuses wrong-password turn_on anna "$(code anna)"
refuses wrong-code turn_on anna 12345
refuses second-factor-on turn_on anna "$(code anna)"
[ "$(as ben enrolled)" = 'anna:10 ben:10 cleo:10' ]
[ "$(as anna enrolled)" = anna:10 ]
app=$(as anna new_token '{"grants": []}')
by "$app" store anna/a
refuses forbidden by "$app" api GET second-factors
refuses forbidden by "$app" api POST second-factor/seed
ok 'turning it on takes a device, the password and a code'

for number in 1 2 3; do refuses code-required on "$number" sign_in Anna; done
for otp in "$(code anna)" "$(recovery anna 1)"; do
  racers=()
  for number in 1 2 3; do
    on "$number" sign_in anna "$otp" >"answer$number" &
    racers+=($!)
  done
  wait "${racers[@]}" || true
  [ "$(jq --raw-output '.type // "token"' answer? | sort | xargs)" = 'code-used code-used token' ] || fail "$(cat answer?)"
done
ok 'a code that is sent to three nodes at once signs in once'

PASSWORD='a guess' refuses wrong-password sign_in ben 12345
for number in 1 2 3; do refuses wrong-code on "$number" sign_in ben 12345; done
refuses clock-off sign_in ben "$(code ben 300)"
crash 1 2 3
start 1 2 3
for number in 1 2 3; do eventually on "$number" store "ben/$number"; done
refuses wrong-code on 2 turn_off ben 12345
refuses too-many-codes on 3 sign_in ben "$(code ben)"
sign_in ben "$(recovery ben 1)" >/dev/null
ok 'the count of wrong codes survives restarts and a change of node'

link=$(welcome cleo)
WELCOME=$link PASSWORD='of a thief' refuses code-required sign_in cleo
WELCOME=$link PASSWORD='of a thief' refuses wrong-code sign_in cleo 12345
refuses code-required sign_in cleo
WELCOME=$link PASSWORD='a new one' sign_in cleo "$(code cleo)" >/dev/null
PASSWORD='a new one' refuses code-required sign_in cleo
api POST signouts '{"user": "cleo", "forget_password": true}'
link=$(welcome cleo)
WELCOME=$link refuses code-required sign_in cleo
as ben api DELETE second-factors/cleo
WELCOME=$link sign_in cleo >/dev/null
ok 'a welcome link needs the code until an admin removes the factor'

back_up
refuses 'your own' as ben api DELETE second-factors/BEN
api DELETE second-factors/ben
PASSWORD='a guess' refuses wrong-password turn_off anna "$(recovery anna 2)"
refuses code-required turn_off anna ''
turn_off anna "$(recovery anna 2)"
restore
for user in anna ben; do sign_in "$user" >/dev/null; done
ok 'a factor that was turned off stays off after a restore'

eventually alive 3 kepler
crash 3
eventually store anna/b
enrol anna
crash 1 2
START_PROBE=healthz start 3
refuses '"status":503' on 3 sign_in anna
crash 3
ok 'a machine that has missed the enrolment signs no one in'

export REPLICATION_FACTOR=2
cluster 1
restore
[ "$(enrolled)" = 'anna:9 ben:9' ]
refuses code-required sign_in ben
refuses code-used sign_in ben "$(recovery ben 1)"
sign_in ben "$(recovery ben 2)" >/dev/null
sign_in ben "$(code ben)" >/dev/null
sign_in cleo >/dev/null
ok 'a new cluster restores the factors with the passwords'

start 2
eventually alive 2 kepler
eventually on 2 store anna/c
on 2 enrol dora
crash 2
refuses code-required sign_in dora
refuses recovery-needs-majority sign_in dora "$(recovery dora 1)"
otp=$(code dora)
reader=$(sign_in dora "$otp" | jq --raw-output .token)
refuses code-used sign_in dora "$otp"
[ "$(by "$reader" enrolled)" = dora:10 ]
refuses 'can only read' by "$reader" api POST second-factor/seed
for _ in 1 2 3 4 5; do refuses wrong-code sign_in dora 12345; done
refuses too-many-codes sign_in dora 12345
ok 'one of two machines checks and counts codes alone'
