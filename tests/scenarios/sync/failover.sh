#!/usr/bin/env bash
# Two-way sync through other nodes than its usual one: behind the manual's proxies, and after a failover.
. "$(dirname "$0")/../../harness/shell/sync.sh"
demand nginx caddy
export TRUSTED_PROXIES=127.0.0.1
member_cluster 3

# documented LANGUAGE: that configuration of the manual, for these nodes.
documented() {
  sed -n "/^\`\`\`$1\$/,/^\`\`\`\$/{/^\`\`\`/!p}" "$root/docs/guide/PROXY.md" | sed -E 's/10\.0\.0\.([123]):3000/127.0.0.1:300\1/g'
}
# requests ROUTE NUMBER...: how many requests these nodes have answered.
requests() {
  local node sum=0
  for node in "${@:2}"; do
    sum=$((sum + $(KEPLER_URL=http://127.0.0.1:300$node metric "requests_total.*\"\\/v1\\/$1\"")))
  done
  echo $sum
}

{
  echo "user root; daemon off; master_process off; pid $work/nginx.pid; events {} http { access_log off;"
  for kind in client_body proxy fastcgi uwsgi scgi; do echo "${kind}_temp_path $work/$kind;"; done
  documented nginx | sed -e 's/listen 443 .*/listen 127.0.0.1:8001;/' -e '/ssl_certificate/d'
  echo '}'
} >nginx.conf
nginx -e stderr -c "$work/nginx.conf" 2>nginx.log &
{
  printf '{\nadmin off\ndefault_bind 127.0.0.1\n}\n'
  documented caddyfile | sed 's|^files.example.com|http://127.0.0.1:8002|'
} >Caddyfile
caddy run --config Caddyfile 2>caddy.log &
for port in 8001 8002; do eventually curl --fail --silent http://127.0.0.1:$port/readyz; done

mkdir a b
echo 0 >a/note
# With a second address, a client keeps to the addresses that it was given.
export KEPLER_URL=http://127.0.0.1:8001,http://127.0.0.1:8001
once a
export KEPLER_URL=http://127.0.0.1:8002,http://127.0.0.1:8002
follow b
eventually holds b/note 0
listings=$(requests files 1 2 3)
[ "$listings" -gt 0 ]
export KEPLER_URL=http://127.0.0.1:8001,http://127.0.0.1:8001
for save in 1 2 3; do
  echo $save >a/note
  once a
  eventually holds b/note $save
done
echo back >b/answer
has_answer() { once a && holds a/answer back; }
eventually has_answer
unfollow b
[ "$(requests files 1 2 3)" = "$listings" ]
ok 'behind nginx, and behind Caddy which takes the nodes in turn, a cursor stays valid'

export KEPLER_URL=http://127.0.0.1:3001
mkdir c
once c
admin api '/v1/history?folder=shared/' --request PUT --json '{"keep_secs": 0}' >/dev/null
base=$(api /v1/stat/shared/note | jq --raw-output '.versions[0].version')
echo last >last
save_times() { api "/v1/files/shared/note" --upload-file "{$(printf 'last,%.0s' $(seq 2 "$1"))last}" >/dev/null; }
# More saves than a node remembers without history.
save_times 70
kepler rm shared/answer
is_forgotten() { ! grep -qF "\"$base\"" <(KEPLER_URL=http://127.0.0.1:3002 api '/v1/{earlier,versions}/shared/note'); }
# A node forgets versions in the order in which the sweep has ended them, so the oldest can need further saves.
is_pushed_out() { is_forgotten || { save_times 10 && false; }; }
eventually is_pushed_out
crash 1
once c
holds c/note last
[ ! -e c/answer ]
ok 'a failover is not taken for a rollback, although history has dropped the synchronized version'
