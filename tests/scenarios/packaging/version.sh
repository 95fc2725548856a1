#!/usr/bin/env bash
# A node with the version of a release has that release's schema and format level, as tests/vectors/releases.txt lists them.
. "$(dirname "$0")/../../harness/shell/nodes.sh"
demand sqlite3
releases=$root/tests/vectors/releases.txt

version=$(kepler-node --version | sed -E 's/.* |\+.*//g')
[ "$(awk '/^[0-9]/ { print $1 }' "$releases" | sort | uniq --all-repeated | xargs)" = '0.2.0 0.2.0' ] ||
  fail 'releases.txt gives a version a second line. Raise the version in Cargo.toml instead'

# packaging/release and the upgrade tests build the previous release from its commit.
unnamed=$(awk -v version="$version" '/^[0-9]/ && $1 != version && $5 !~ /^[0-9a-f]+$/ { print $1 }' "$releases")
[ -z "$unnamed" ] || fail "releases.txt lacks the commit of release $unnamed. Write it into the last column"

# unchanged WHAT RELEASED NOW
unchanged() {
  diff <(echo "$2") <(echo "$3") || fail "the $1 differs from that of release $version. Raise the version in Cargo.toml"
}

definitions() { sqlite3 "$1" "SELECT sql FROM sqlite_schema WHERE name NOT LIKE 'sqlite_%' ORDER BY name"; }

if read -r _ schema level archive _ < <(awk -v version="$version" '$1 == version' "$releases" | tail -n 1); then
  cluster 1
  unchanged 'format level' "$level" "$(curl --fail --silent --oauth2-bearer "$api_token" "$KEPLER_URL/v1/cluster" | jq .roster.level)"
  crash 1
  unchanged 'schema number' "$schema" "$(sqlite3 kepler-data/n1/kepler.db 'PRAGMA user_version')"
  mkdir recorded
  tar --extract --gzip --file "$root/tests/vectors/$archive.tar.gz" --directory recorded
  unchanged 'SQL of the schema' "$(definitions recorded/kepler.db)" "$(definitions kepler-data/n1/kepler.db)"
  ok "$version has schema $schema and format level $level"
else
  ok "$version is not released, so its formats may change"
fi

[ "$(jq --raw-output .version "$root/frontend/package.json")" = "$version" ] || fail "frontend/package.json is not at $version"
