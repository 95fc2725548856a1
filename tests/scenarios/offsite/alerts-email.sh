#!/usr/bin/env bash
# Alerts arrive by e-mail, and the account's password goes only to a verified server.
. "$(dirname "$0")/../../harness/shell/offsite.sh"
demand mailpit openssl python3 ss

secret=Tr0ub4dor
echo $secret >mail-password
echo 'abcd efgh ijkl mnop' >app-password
printf '%s\n' "anna@home.test:$secret" compact@home.test:abcdefghijklmnop "spaced@home.test:{SHA}$(printf %s "$(<app-password)" | openssl sha1 -binary | base64)" >accounts
for name in trusted system unknown; do
  openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=$name -keyout $name.key -out $name.pem \
    -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE 2>/dev/null
done

# start_mailpit PORT FLAG...
start_mailpit() {
  mailpit --disable-version-check --smtp-disable-rdns --smtp "127.0.0.1:$1" --listen "127.0.0.1:10$1" "${@:2}" >"mailpit-$1" 2>&1 &
  eventually inbox "$1" messages
  eventually is_listening "$1"
}

# inbox PORT PATH
inbox() { curl --fail --silent "http://127.0.0.1:10$1/api/v1/$2"; }

is_listening() { ss --listening --tcp --numeric | grep ":$1 "; }

# last_mail_has PORT PATTERN
last_mail_has() { inbox "$1" message/latest | jq --raw-output '"Subject: " + .Subject, .Text' | grep -- "$2"; }

# add SERVER FLAG...: prints the id.
add() { kepler alert add --email anna@home.test --server "$@" --json </dev/null | tee --append shown | jq --raw-output .id; }

# is_refused WORDS SERVER: a test with the right password fails.
is_refused() {
  local id
  id=$(add "$2" --password-file mail-password)
  refuses "$1" kepler alert test "$id"
  cat said >>shown
  kepler alert remove "$id"
}

secure=(--smtp-tls-cert trusted.pem --smtp-tls-key trusted.key --smtp-auth-file accounts)
start_mailpit 587 "${secure[@]}" --smtp-require-starttls
start_mailpit 465 "${secure[@]}" --smtp-require-tls
start_mailpit 588 --smtp-tls-cert unknown.pem --smtp-tls-key unknown.key --smtp-auth-accept-any
start_mailpit 25 --smtp-auth-accept-any --smtp-auth-allow-insecure
start_mailpit 586 --smtp-tls-cert system.pem --smtp-tls-key system.key --smtp-require-starttls
mount -t tmpfs tmpfs /etc/ssl/certs
cp system.pem /etc/ssl/certs
configure 1 "SSL_CERT_FILE=$work/trusted.pem" SSL_CERT_DIR= LOG_LEVEL=debug
cluster 1

is_refused 'the password was not sent' 127.0.0.1:25
is_refused certificate 127.0.0.1:588
is_refused 'cannot connect' smtps://127.0.0.1:25
refuses 'give --password-file' add 127.0.0.1 --user anna
refuses 'cannot be used with' add 127.0.0.1 --heartbeat
refuses 'cannot be used with' kepler alert add http://127.0.0.1:8000/ --user anna
ok 'a password needs a verified server'

kepler alert test "$(add 127.0.0.1:586)"
ok "SSL_CERT_FILE adds to the system's authorities"

kepler alert test "$(add 127.0.0.1:25)"
last_mail_has 25 'This is a test'
kepler alert test "$(add 127.0.0.1:465 --password-file mail-password)"
last_mail_has 465 'This is a test'
for account in compact spaced; do
  kepler alert test "$(add 127.0.0.1:465 --from "Anna <$account@home.test>" --password-file app-password)"
done
grep 'to anna@home.test' <(kepler alert list)
add 127.0.0.1 --password-file mail-password --after 1s
refuses 'has this address already' add 127.0.0.1 --password-file mail-password
eventually last_mail_has 587 '^Subject: the cluster has one member.*(KeplerFS on n1)'
last_mail_has 587 '^What to do: Add a machine'
ok 'mail arrives without a login, over TLS, and over STARTTLS'

wrong=$(add 127.0.0.1 --password-file password --after 1s)
eventually last_mail_has 587 "cannot deliver the alert $wrong .*refused the user or the password"

python3 -c 'import signal, socket; server = socket.create_server(("127.0.0.1", 589)); signal.pause()' &
eventually is_listening 589
silent=$(add 127.0.0.1:589 --after 1s)
is_waiting() { ss --tcp --numeric state established | grep ':589 '; }
eventually is_waiting
kepler scrub --pause
eventually last_mail_has 587 'scrubbing is paused on n1'
failures() { grep --count "could not send an alert.*$1" n1.log; }
[ "$(failures "$silent")" = 0 ] || fail 'an alert waited for a silent server'
eventually health_says 'the server did not answer'
ok 'a silent server delays no other alert, and is reported'

[ "$(failures "$wrong")" = 1 ] || fail "a refused password was sent $(failures "$wrong") times"
kepler alert list --json >>shown
kepler status --json >>shown || true
if grep -raF -e $secret -e "$(<password)" kepler-data n1.log shown; then fail 'a password shows'; fi
ok 'a refused password is not tried again, and no password shows'
