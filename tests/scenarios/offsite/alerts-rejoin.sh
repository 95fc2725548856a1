#!/usr/bin/env bash
# A machine that missed a rotation of both secrets is invited back with its data. Alerts name each join.
. "$(dirname "$0")/../../harness/shell/offsite.sh"
start_server
cluster 1
start 2
eventually caught_up 1
kepler alert add http://127.0.0.1:8000/ntfy/topic --after 20s

mkdir attic
attic() { env --ignore-environment "PATH=$PATH" "HOME=$work/attic" kepler "$@"; }
join() { attic join --user --name zattic --json "$1" | jq --raw-output .membership; }
forget() { kepler cluster forget zattic 2>warning; }

used=$(kepler invite 2>/dev/null)
[ "$(join "$used")" = joined ]
eventually grep 'zattic has joined' ntfy
head -c 300000 /dev/urandom >photo
eventually kepler put --durability all photo photo
key=$(new_member ann --admin)
invitation=$(kepler invite 2>/dev/null)
[ "$(join "$invitation")" = unchanged ]
attic stop --user
env_file=$(find attic -name kepler.env)
echo "$api_token" >token
chmod 600 token
sed -i "s|^API_TOKEN=.*|API_TOKEN_FILE=$work/token|" "$env_file"
chunks() { find attic -path '*/chunks/*' -type f -size +64k -printf '%p %i %T@\n' | sort; }
chunks | grep . >before

old_key=$CLUSTER_KEY
new_key=$(kepler key generate)
api_token=the-token-after-the-rotation
KEPLER_TOKEN=$api_token
for CLUSTER_KEY in "$new_key,$old_key" "$new_key"; do
  crash 1 2
  START_PROBE=healthz start 1
  start 2
  eventually caught_up 1
  eventually grep 're-encrypted the master secret' n1.log n2.log
done

attic start --user
[ "$(join "$invitation")" = joined ]
diff before <(chunks)
attic cat photo | cmp - photo
eventually curl --fail --silent --oauth2-bearer "$key" http://127.0.0.1:3000/v1/files/photo --output copy
if grep -F "$old_key" "$env_file"; then fail 'the old key is still accepted'; fi
[ "$(join "$used")" = unchanged ]
ok 'an invitation renews both secrets, and the data stays'

eventually kepler health
attic stop --user
eventually forget
grep "zattic still has the cluster's secrets" warning
attic start --user
eventually grep 'zattic has rejoined' ntfy
if grep 'n[12] has .*joined' ntfy; then fail 'an earlier member is announced'; fi
attic stop --user
ok 'forget warns, and an alert names the machine when it returns'
