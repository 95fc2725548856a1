#!/usr/bin/env bash
# Three homes behind NATs, from `kepler init` to a second person's first photo in four steps. A relative opens her album.
. "$(dirname "$0")/../../harness/shell/family.sh"
demand node npm certutil nft
unset KEPLER_URL KEPLER_TOKEN XDG_CONFIG_HOME XDG_DATA_HOME
build_homes
forward_ports 1
resolve 192.0.2.1
start_ca 192.0.2.254
trust_ca

at 1 init --user --name home1 --address "$name" --https "${ca[@]}"
for home in 2 3; do
  at "$home" join --user --name "home$home" "$(at 1 invite --json | jq --raw-output .invitation)" >/dev/null
done
node "$root/tests/scenarios/family/phones.mjs" "$(at 1 user add anna --quota 1GB)"
grep -q anna <(at 3 log anna/lake.jpg)
refuses "use https://$name" kepler --url "http://$name" ls

at 1 https disable
grep -z 'http://192.168.1.2:3000/share#.*only at home' <(at 1 share anna/ 2>&1) >/dev/null
ok "a family has moved in"
