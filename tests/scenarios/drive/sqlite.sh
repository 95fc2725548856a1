# SQLite in its rollback mode: each transaction moves money between two accounts and notes that.
transactions=$(scaled 10000 25)

prepare() {
  sqlite3 bank.db "CREATE TABLE accounts (id INTEGER PRIMARY KEY, balance, name); CREATE TABLE log (id INTEGER PRIMARY KEY, note);
    CREATE INDEX by_balance ON accounts (balance); INSERT INTO accounts SELECT value, 0, hex(randomblob(50)) FROM generate_series(0, 999)"
  cp bank.db "$disk/"
  for n in $(seq "$transactions"); do
    echo "BEGIN; UPDATE accounts SET balance = balance - $n WHERE id = $((RANDOM % 1000));
      UPDATE accounts SET balance = balance + $n WHERE id = $((RANDOM % 1000)); INSERT INTO log VALUES ($n, 'paid'); COMMIT;"
  done > "$disk/work.sql"
  sqlite3 -bail -cmd 'PRAGMA synchronous = OFF' "$disk/bank.db" < "$disk/work.sql"
}

work() {
  sqlite3 -bail -cmd 'PRAGMA synchronous = FULL' bank.db < "$disk/work.sql"
}

check() {
  test "$(ls)" = bank.db
  test "$(sqlite3 bank.db 'PRAGMA journal_mode; PRAGMA integrity_check; SELECT count(*) FROM log' | xargs)" = "delete ok $transactions"
  diff <(sqlite3 bank.db .dump) <(sqlite3 "$disk/bank.db" .dump)
}
