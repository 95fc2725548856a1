#!/usr/bin/env bash
# Signing in through a provider works across nodes and after a restore. The gateway's own tests have the refusals.
. "$(dirname "$0")/../../harness/shell/oidc.sh"
start_provider
cluster 3
kepler oidc status | grep -F "https://$name/account"
set_provider | grep 'Nobody has connected it'
enrol anna
new_member ben >ben.key
refuses code-required begin_connection anna
refuses wrong-code begin_connection anna 000000
on 2 as anna api PUT oidc/connection "$(begin_connection anna "$(code anna)" | visit ANNA)"
connect ben
kepler oidc status | grep 'Connected: anna (as ANNA), ben (as '
ok 'a connection takes the second factor, and another node finishes it'

back_up
returned=$(post oidc/sign-in | visit ANNA)
crash 1
on 3 post oidc/session "$returned" | jq --exit-status .token
start 1
ok 'another node finishes the sign-in of one that has died'

eventually as ben api DELETE oidc/connection
restore
refuses not-connected signs_in ben
signs_in anna
ok 'a restore does not bring back a connection that was removed here'

crash 1 2 3
cluster 1
restore
signs_in anna
signs_in ben
ok 'a new cluster gets the provider and the connections from the backup'

kepler key reset --yes >said 2>&1
grep -F "Check that $issuer is your sign-in provider" said
restore
refuses not-connected signs_in ben
still_listed() { api GET summary | grep replace-oidc-secret; }
eventually still_listed
set_provider
not_listed() { ! still_listed; }
eventually not_listed
kepler oidc remove | grep 'There is no provider'
ok 'a reset ends the connections for good, and lists the secret until it is replaced'
