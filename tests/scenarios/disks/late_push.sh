#!/usr/bin/env bash
# A node without a majority holds a delete and an old version, and has missed the version between them.
. "$(dirname "$0")/../../harness/shell/nodes.sh"
demand python3

# sql STATEMENTS: runs them on the database of n1, with a scratch database `saved` attached.
sql() {
  python3 -c 'import sqlite3, sys; sqlite3.connect(sys.argv[1], timeout=60).executescript(sys.argv[2])' \
    kepler-data/n1/kepler.db "ATTACH 'saved.db' AS saved; $1"
}

# answers STATUS PATH
answers() {
  [ "$(curl --silent --output body --write-out '%{http_code}' --oauth2-bearer "$api_token" "$KEPLER_URL/v1/$2")" = "$1" ] ||
    fail "$2 does not get $1: $(tr -cd '[:print:]' <body)"
}

cluster 3
# An absent member keeps the tombstone from being collected.
crash 3
for name in gone/diary gone/list; do eventually kepler put --quiet --force password "$name"; done
sql "CREATE TABLE saved.first AS SELECT * FROM files WHERE name = 'gone/diary'"
echo second >second
eventually kepler put --quiet --force second gone/diary
kepler rm gone/diary
crash 2
sql 'INSERT INTO files SELECT * FROM saved.first; UPDATE totals SET names = names + 1; DELETE FROM trash'

for path in 'files?prefix=gone/' 'files?prefix=gone/&limit=1' 'search?q=i' archive/gone/; do
  answers 200 "$path"
  grep -q list body || fail "$path lacks the other file"
  if grep -q diary body; then fail "$path shows the deleted file"; fi
done
answers 503 files/gone/diary
ok 'listings leave out the deleted file, and show the others'
