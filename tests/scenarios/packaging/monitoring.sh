#!/usr/bin/env bash
# The alert rules and the dashboard are valid, use only metrics that a real cluster exports, and each alert can fire.
. "$(dirname "$0")/../../harness/shell/base.sh"
demand promtool curl python3
isolate

cp "$root"/examples/monitoring/* "$root/tests/scenarios/packaging/alerts.test.yml" "$work"
cd "$work"
touch kepler.token
promtool check config prometheus.yml >/dev/null
promtool test rules alerts.test.yml >/dev/null
while read -r alert; do
  grep -q "alertname=\"$alert\"" alerts.test.yml || fail "no test makes $alert fire"
done < <(sed -n 's/^ *- alert: //p' alerts.yml)
ok "promtool accepts the configuration and the rules, and each alert fires"

# The dashboard's queries as recording rules, for promtool to parse.
python3 - >queries.yml <<'PYTHON'
import json
panels = json.load(open("dashboard.json"))["panels"]
queries = [target["expr"].replace("$__rate_interval", "1m") for panel in panels for target in panel["targets"]]
rules = [{"record": f"query{number}", "expr": query} for number, query in enumerate(queries)]
print(json.dumps({"groups": [{"name": "dashboard", "rules": rules}]}))
PYTHON
promtool check rules queries.yml >/dev/null

"$built/kepler" dev --nodes 2 >dev.log 2>&1 &
eventually grep -q Ctrl-C dev.log
head -c 1M /dev/urandom | "$built/kepler" --url http://127.0.0.1:3001 put --durability all - file >/dev/null
curl --fail --silent http://127.0.0.1:3001/metrics >metrics
mapfile -t used < <(grep -oh 'kepler_[a-z_]*' alerts.yml dashboard.json | sort -u)
[ ${#used[@]} -gt 10 ] || fail "only ${#used[@]} metrics are used"
for metric in "${used[@]}"; do
  grep -q "^${metric}[ {]" metrics || fail "a node does not export $metric"
done
for label in 'kepler_members.*state="dead"' 'kepler_http_requests_total.*route=.*status="2xx"' 'kepler_transfer_bytes_total.*direction=.*purpose='; do
  grep -q "^$label" metrics || fail "a node does not export $label"
done
ok "a node exports all ${#used[@]} metrics that the rules and the dashboard use"
