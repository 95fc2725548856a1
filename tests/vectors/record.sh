#!/bin/bash
# Records the data of a release as a test fixture. README.md describes each kind.
#
#   record.sh node|cluster|unequal|outage|removal|unfinished|family|restored|folder FOLDER_WITH_THE_RELEASE ARCHIVE
set -eu

# The nodes and the firewall rule get namespaces of their own, which needs root.
[ -n "${IN_NAMESPACE:-}" ] || IN_NAMESPACE=1 exec unshare --net --mount --uts --pid --fork --kill-child --mount-proc "$0" "$@"
ip link set lo up
hostname recorder
umask 022

. "$(dirname "$0")/lib.sh"
kind=$1
PATH=$(realpath "$2"):$PATH
archive=$(realpath "$3")
work=$(mktemp -d)
declare -A pids=()
trap 'for node in "${!pids[@]}"; do stop "$node"; done; rm -rf "$work"' EXIT
enter_recorded "$work"
unset "${!KEPLER_@}" "${!XDG_@}"
export HOME=$PWD/home

# Nodes save their peers' addresses and contact them later, so these ports are below those that tests use.
declare -A digits=([a]=1 [b]=2 [c]=3 [d]=4 [e]=5 [f]=6)
export KEPLER_URL=http://127.0.0.1:9701

eventually() {
    for _ in $(seq 60); do
        "$@" >/dev/null 2>&1 && return
        sleep 0.5
    done
    "$@"
}

# launch NODE [VARIABLE=VALUE...]
launch() {
    local digit=${digits[$1]} seeds=()
    [ "$1" = a ] || seeds=(SEEDS=127.0.0.1:9711)
    env -i PATH="$PATH" NODE_ID="node-$1" DATA_DIR="node-$1" CHUNK_SIZE_MB=1 "${seeds[@]}" "${@:2}" \
        HTTP_PORT="970$digit" GOSSIP_PORT="971$digit" TRANSFER_PORT="972$digit" kepler-node 2>>"$1.log" &
    pids[$1]=$!
}

# start NODE [VARIABLE=VALUE...] also waits until it is ready.
start() {
    launch "$@"
    eventually curl -fsS "http://127.0.0.1:970${digits[$1]}/readyz"
}

stop() {
    # A node that has left the cluster ends by itself.
    kill "${pids[$1]}" 2>/dev/null || true
    wait "${pids[$1]}"
    unset "pids[$1]"
}

content() { yes "$1" | head -c "$2"; }

# put NAME SIZE [TEXT]
put() { content "${3:-$1}" "$2" | kepler put - "$1"; }

# s3 METHOD PATH [CURL_OPTION...] prints the id of the version that it made, if any. The body goes to BODY_FILE.
s3() {
    curl -fsS --aws-sigv4 aws:amz:us-east-1:s3 --user "root:${KEPLER_TOKEN:-kepler}" -H 'x-amz-content-sha256: UNSIGNED-PAYLOAD' \
        -H 'Content-Type: application/octet-stream' -o "${BODY_FILE:-/dev/null}" -w '%header{x-amz-version-id}' \
        -X "$1" "$KEPLER_URL/$2" "${@:3}"
}

# s3_put PATH SIZE TEXT [CURL_OPTION...] also notes the version's id under TEXT.
s3_put() {
    local id
    content "$3" "$2" >body
    id=$(s3 PUT "$1" --data-binary @body -H "Content-MD5: $(openssl md5 -binary body | base64)" "${@:4}")
    echo "$3 $id" >>version-ids.txt
}

has_members() { curl -fsS ${KEPLER_TOKEN:+--oauth2-bearer "$KEPLER_TOKEN"} "$KEPLER_URL/v1/cluster" | jq -e ".roster.members | length == $1"; }

has_conflict() { kepler ls --json | jq -e '.files[] | select(.conflicts == 1)'; }

# partition PORTS: no packet goes to or from these ports, until `heal`.
partition() { nft "table ip cut { chain input { type filter hook input priority 0; th dport $1 drop; th sport $1 drop; }; }"; }

heal() { nft delete table ip cut; }

pack() { tar --sparse --sort=name --owner=0 --group=0 --numeric-owner --exclude=ballast -c "$@" | gzip -9n >"$archive"; }

record_node() {
    start a HISTORY_DAYS=0
    put empty 0
    put folder/small 100
    put folder/über 20000
    put large 300000
    put "two chunks" 1048676
    put deleted 100
    kepler rm deleted

    # Each of two members writes the file while they cannot reach each other.
    start b
    eventually has_members 2
    partition 9711-9723
    content a 100 | kepler put --durability fast - conflict
    content b 100 | kepler --url http://127.0.0.1:9702 put --durability fast - conflict
    heal
    eventually has_conflict
    kepler --url http://127.0.0.1:9702 cluster leave --fewer-copies
    eventually has_members 1
    eventually kepler verify --all
    stop a
    pack -C node-a .
}

record_cluster() {
    mkdir node-a.disk
    start a CHUNK_DIRS="$PWD/node-a.disk"
    start b
    start c
    eventually has_members 3
    kepler history --keep forever
    kepler cluster redundancy 2+1 --force --wait

    put small 100
    put packed 20000
    put copied 100000
    for number in 1 2 3 4 5 6; do put "coded/$number" 300000; done
    put coded/three-chunks 2500000

    put history/overwritten 300000 first
    put history/overwritten 100 second
    put history/deleted 300000
    kepler rm history/deleted

    # Without history in this folder, only the snapshot keeps its old versions.
    kepler history album --keep 0 --force
    put album/changed 300000 before
    put album/removed 100
    kepler snapshot create album recorded
    put album/changed 100 after
    kepler rm album/removed
    put album/added 100

    s3 PUT versioned
    s3 PUT 'versioned?versioning=' -d '<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>'
    s3_put versioned/object 300000 older
    s3_put versioned/object 100 newer
    marker=$(s3 DELETE versioned/object)
    echo "marker $marker" >>version-ids.txt

    s3 PUT locked -H 'x-amz-bucket-object-lock-enabled: true'
    retention=(-H 'x-amz-object-lock-mode: COMPLIANCE' -H 'x-amz-object-lock-retain-until-date: 2120-01-01T00:00:00Z')
    hold=(-H 'x-amz-object-lock-legal-hold: ON')
    s3_put locked/retained 100 retained "${retention[@]}"
    s3_put locked/held 100 held "${hold[@]}"
    s3_put locked/both 300000 both "${retention[@]}" "${hold[@]}"

    eventually kepler verify --all
    for node in c b a; do stop "$node"; done
    # The node chooses the disk of each shard.
    for folder in node-a node-a.disk; do
        find "$folder/chunks" -name '*.2-1.?' | grep -q . || { echo "no shard in $folder: record again" >&2 && exit 1; }
    done
    pack node-a node-a.disk node-b node-c version-ids.txt
}

has_mirrored_pack() { compgen -G 'node-a.disk/database-copies/sealed-packs/*.pack'; }

has_complete_copy() {
    rm -rf exported
    kepler-node export node-a.disk --to exported && diff -r files exported/files
}

record_unequal() {
    mkdir node-a.disk files
    start a CAPACITY=3GB CHUNK_DIRS="$PWD/node-a.disk" DATABASE_COPY_INTERVAL_SECS=1
    start b CAPACITY=1GB
    start c CAPACITY=1GB
    eventually has_members 3
    # This fits the tokens, so that node-a has a copy of nearly every chunk.
    eventually kepler cluster redundancy 2 --force
    # A node seals no less than 1 MiB.
    for number in {1..20}; do content "$number" 60000 >"files/$number"; done
    content tiny 100 >files/tiny
    kepler put --recursive --durability all files files
    eventually has_mirrored_pack
    eventually has_complete_copy
    eventually test -e node-a.disk/database-stamp
    curl -fsS "$KEPLER_URL/v1/cluster" | jq '.roster | {members, copies, voters, redundancy}' >roster.json
    curl -fsS "$KEPLER_URL/v1/ring" | jq -r '.tokens[].node' | sort | uniq -c >tokens.txt
    for node in c b a; do stop "$node"; done
    pack node-a node-a.disk node-b node-c files roster.json tokens.txt
}

is_switched_off() { curl -fsS "$KEPLER_URL/v1/summary" | grep "$1 is switched off"; }

record_outage() {
    mkdir files garbage
    for node in a b c; do start "$node" HISTORY_DAYS=0 REPAIR_DELAY_SECS=3600; done
    eventually has_members 3
    eventually kepler cluster redundancy 2 --force
    eventually kepler health
    for number in {1..12}; do content "files/$number" 70000 >"./files/$number"; done
    for number in {1..6}; do content "garbage/$number" 70000 >"./garbage/$number"; done
    kepler put --recursive --durability all files old
    kepler put --recursive --durability all garbage garbage

    stop b
    eventually is_switched_off node-b
    kepler mv old/ moved
    kepler rm --recursive --force garbage
    for node in c a; do stop "$node"; done
    pack node-b node-c files
}

record_removal() {
    for node in a b c d e; do start "$node"; done
    eventually has_members 5
    eventually kepler health
    for node in d e; do stop "$node"; done
    # This join needs one of the two, and holds up all later changes of the roster.
    launch f
    eventually has_members 6
    kepler cluster forget node-e || [ $? = 5 ]
    stop a
    pack node-a
}

# start_with_secrets [VARIABLE=VALUE...] starts node-a, and saves its settings for lib.sh.
start_with_secrets() {
    export KEPLER_TOKEN=a-token-for-these-tests
    local settings=("API_TOKEN=$KEPLER_TOKEN" "CLUSTER_KEY=$(kepler key generate)" "$@")
    printf '%s\n' "${settings[@]}" >node.env
    start a "${settings[@]}"
}

# add_user NAME [FLAG...] also chooses a password, and saves the login of one device in devices/NAME.
add_user() {
    kepler user add "$@" --json | jq '{user: .user.name, code, password: "password of \(.user.name)"}' |
        curl -fsS --json @- -o /dev/null "$KEPLER_URL/v1/sessions"
    on_device "$1" login "$KEPLER_URL" --user "$1" <<<"password of $1"
}

# Orders a certificate from pebble, whose root is left in root.pem.
enable_https() {
    echo '127.0.0.1 localhost home.example.org' >hosts
    mount --bind hosts /etc/hosts
    nft 'table ip router { chain out { type nat hook output priority -100; tcp dport 443 redirect to 9701; }; }'
    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=pebble -keyout pebble.key \
        -addext basicConstraints=critical,CA:FALSE -addext subjectAltName=IP:127.0.0.1 -out pebble.pem
    jq -n '{pebble: {listenAddress: "127.0.0.1:14000", managementListenAddress: "127.0.0.1:15000", certificate: "pebble.pem",
        privateKey: "pebble.key", httpPort: 80, tlsPort: 443, certificateValidityPeriod: 7776000}}' >pebble.json
    PEBBLE_VA_NOSLEEP=1 PEBBLE_WFE_NONCEREJECT=0 pebble -config pebble.json >pebble.log 2>&1 &
    eventually curl -fsS --cacert pebble.pem https://127.0.0.1:15000/roots/0 -o root.pem
    kepler https enable home.example.org --directory https://127.0.0.1:14000/dir --directory-ca pebble.pem
}

# bucket_setting NAME BODY sets it on the bucket `site`, and saves what the node returns for it.
bucket_setting() {
    s3 PUT "site?$1=" -d "$2" -H "Content-MD5: $(printf %s "$2" | openssl md5 -binary | base64)"
    BODY_FILE=bucket-settings/$1 s3 GET "site?$1="
}

# post PATH TOKEN [CURL_OPTION...] sends standard input to /v1/PATH.
post() { curl -fsS --oauth2-bearer "$2" --json @- "$KEPLER_URL/v1/$1" "${@:3}"; }

# api PATH [CURL_OPTION...]
api() { curl -fsS --oauth2-bearer "$KEPLER_TOKEN" "$KEPLER_URL/v1/$1" "${@:2}"; }

has_moved_file() { api 'files?prefix=moved/' | grep -q '"moved/[0-9]'; }

# readers_key KIND TARGET prints the token of a new key or link.
readers_key() {
    jq -n --arg kind "$1" --arg on "$2" '{$kind, grants: [{right: "read", $on}]}' | post keys "$KEPLER_TOKEN" | jq -r '.id + "." + .secret'
}

has_two_conflicts() { api 'files?prefix=conflicts/' | jq -e '[.files[].conflicts] == [1, 1]'; }

# Each of the two nodes writes one name first, so a tie by node id and a tie by time give different heads.
record_conflicts() {
    local url=([1]=http://127.0.0.1:9701 [3]=http://127.0.0.1:9703) first
    partition 9711-9723
    for first in 1 3; do
        echo earlier | kepler --url "${url[first]}" put --durability fast - "conflicts/$first"
        echo later | kepler --url "${url[4 - first]}" put --durability fast - "conflicts/$first"
    done
    heal
    for first in 1 2 3; do KEPLER_URL=http://127.0.0.1:970$first eventually has_two_conflicts; done
    mkdir files/conflicts
    for first in 1 3; do kepler cat "conflicts/$first" >"files/conflicts/$first"; done
}

# `files` gets what the store must have once all work is finished.
record_unfinished() {
    local settings node number file upload
    mkdir -p files/{kept,queued,moved,limited}
    start_with_secrets REPAIR_DELAY_SECS=3600
    mapfile -t settings <node.env
    for node in b c; do start "$node" "${settings[@]}"; done
    eventually has_members 3
    eventually kepler health

    for number in 100 20000 300000 1048676; do
        for file in {kept,queued}/$number; do content "$file" "$number" >"files/$file"; done
    done
    # Equal files share a chunk, which keeps the archive small.
    for number in {1..200}; do content "moved $((number % 7))" $((number % 7 ? 100 : 70000)) >"files/moved/$number"; done
    echo renamed >files/renamed
    eventually kepler put --recursive --durability all files/kept kept
    kepler put --quiet --recursive --durability all files/moved moving
    kepler put --durability all files/renamed named
    kepler mv named renamed
    put deleted 100
    record_conflicts

    readers_key key kept/ >reader.key
    readers_key key kept/ >revoked.key
    api "keys/$(cut -d . -f 1 revoked.key)" -X DELETE
    readers_key link kept/100 >file.link
    readers_key link kept/ >folder.link
    echo limited | tee files/limited/file | kepler put - limited/file
    api quotas/limited/ -X PUT --json '{"bytes": 1000}'

    # node-c misses all that follows.
    stop c
    kepler put --recursive files/queued queued
    kepler rm deleted
    content 'first part' 1048576 >first-part
    content 'last part' 100 >last-part
    cat first-part last-part >files/uploaded
    upload=$(post uploads "$KEPLER_TOKEN" <<<'{"name": "uploaded"}' | jq -r .id | tee upload.id)
    api "uploads/$upload/1" -T first-part -o /dev/null

    post folders/move "$KEPLER_TOKEN" --no-buffer <<<'{"from": "moving/", "to": "moved/"}' >move.log 2>&1 &
    until has_moved_file; do :; done
    # With a majority, node-a could finish so short a move before it stops.
    kill -STOP "${pids[b]}"
    stop a
    kill -CONT "${pids[b]}"
    stop b
    for node in a b; do
        cp -r "node-$node" inspected
        sqlite3 inspected/kepler.db "SELECT name FROM files WHERE NOT deleted AND name GLOB 'moving/?*'" | grep -q . ||
            { echo "node-$node has finished the move: record again" >&2 && exit 1; }
        rm -r inspected
    done
    date +%s >recorded-at
    pack node-{a,b,c} node.env recorded-at files {reader,revoked}.key {file,folder}.link upload.id last-part
}

# enrol USER turns their second factor on, and uses the first recovery code.
enrol() {
    local token
    token=$(jq -r .token "devices/$1/.config/kepler/login.json")
    post second-factor/seed "$token" </dev/null | jq -r .secret >"$1.seed"
    oathtool --totp --base32 "$(<"$1.seed")" |
        jq -R --arg password "password of $1" --arg secret "$(<"$1.seed")" '{$password, $secret, otp: .}' |
        post second-factor/enable "$token" | jq -r '.codes[]' >"$1.recovery"
    printf '%s\n' "password of $1" "$(head -n 1 "$1.recovery")" | on_device "$1" login "$KEPLER_URL" --user "$1"
}

# Locks a second node out. That replaces the secrets of node.env, ends a key, pauses a backup, and has to keep the password
# of a mail account.
lock_out() {
    local secrets
    mapfile -t secrets < <(head -n 2 node.env)
    start b "${secrets[@]}"
    eventually kepler put --force --durability all password password
    kepler rm password
    kepler key create --name stolen --read / --json | jq -r '.id + "." + .secret' >stolen.key
    kepler alert add --email anna@home.test --server 127.0.0.1 --password-file <(echo mail-password) --after 2h
    cp -r "$vectors/empty-repository" usb/paused
    kepler backup add paused "node-a:$PWD/usb/paused" --password-file password >/dev/null
    kepler backup run paused --wait
    DATA_DIR=node-a HTTP_PORT=9701 API_TOKEN=$KEPLER_TOKEN env -u KEPLER_TOKEN -u KEPLER_URL kepler cluster lock-out node-b --lost --yes
    stop b
    jq -r .token home/.config/kepler/login.json >new.token
    KEPLER_TOKEN=$(<new.token)
}

# connect USER connects them to provider.py, as the subject that has their name in capitals.
connect() {
    local token departure
    token=$(jq -r .token "devices/$1/.config/kepler/login.json")
    python3 "$vectors/../harness/servers/provider.py" &
    eventually curl -s http://127.0.0.1:8246/
    kepler oidc set http://127.0.0.1:8246 --client-id kepler <<<client-secret
    departure=$(jq -n --arg password "password of $1" '{$password}' | post oidc/connect "$token")
    curl -fsS "$(jq -r .authorization_url <<<"$departure")&subject=${1^^}" |
        jq --argjson departure "$departure" '. + {ticket: $departure.ticket}' | post oidc/connection "$token" -X PUT
}

has_mass_deletion() {
    curl -fsS --oauth2-bearer "$KEPLER_TOKEN" "$KEPLER_URL/v1/mass-deletions" | tee mass-deletions.json |
        jq -e '.deletions[0].folders[0].files == 200'
}

# One key deletes enough files to be listed, and another is muted.
delete_many() {
    mkdir many
    for number in {1..200}; do echo "$number" >"many/$number"; done
    kepler sync --quiet many kepler:many
    kepler --token "$(kepler key create --name cleaner --read many/ --write many/ --json | jq -r '.id + "." + .secret')" rm -r many
    eventually has_mass_deletion
    kepler alert mute "$(cut -d . -f 1 television.key)"
}

record_family() {
    mkdir -p usb files/empty bucket-settings
    # A node that is bound to loopback has no local name.
    start_with_secrets HTTP_BIND_ADDR=0.0.0.0 BACKUP_DIRS="$PWD/usb" MDNS=on BIND_ADDR=0.0.0.0 ADVERTISE_ADDR=127.0.0.1
    echo 'correct horse' >password
    lock_out
    add_user anna --admin
    enrol anna
    add_user ben --quota 1MB --write Family --read Films --no-links
    add_user removed --write Family
    kepler user remove removed
    kepler user add cleo --read Family --json >welcome.json
    kepler key create --name television --read Films/ --json | jq -r '.id + "." + .secret' >television.key
    post 'keys?home_only=1' "$KEPLER_TOKEN" <<<'{"grants": [{"right": "read", "on": "Films/"}]}' |
        jq -r '.id + "." + .secret' >home-only.key

    # In the tests, nothing answers at the address that this login was given.
    nft 'table ip former { chain out { type nat hook output priority -100; tcp dport 9709 redirect to 9701; }; }'
    on_device roaming login http://127.0.0.1:9709 --user ben <<<'password of ben'

    content small 100 >files/über
    content 'two chunks' 1048676 >'files/two chunks'
    ln -s über files/link
    chmod 600 files/über
    # tar keeps only whole seconds.
    find files -exec touch -h -d 2020-02-02T02:02:02Z {} +
    on_device ben sync files kepler:Family/files
    for file in anna/diary Films/film Family/deleted; do echo "$file" | kepler put - "$file"; done

    kepler access Family/ --owner anna
    kepler share anna/diary Films/film --for 7d >selection.url
    kepler key create --id wiki.app --secret-file - --read Films/ <<<'chosen-secret'

    s3 PUT site
    bucket_setting versioning '<VersioningConfiguration><Status>Enabled</Status><MfaDelete>Disabled</MfaDelete></VersioningConfiguration>'
    bucket_setting lifecycle '<LifecycleConfiguration><Rule><ID>logs</ID><Prefix>logs/</Prefix><Status>Enabled</Status>
        <Expiration><Days>30</Days></Expiration></Rule></LifecycleConfiguration>'
    bucket_setting policy '{"Version": "2012-10-17", "Statement": [{"Sid": "Recorded", "Effect": "Allow", "Principal": "*",
        "Action": "s3:GetObject", "Resource": "arn:aws:s3:::site/*"}]}'

    delete_many

    put anna/drafts/letter 100
    kepler share anna/drafts/letter --for 7d >ended.url
    curl -fsS --oauth2-bearer "$KEPLER_TOKEN" -o /dev/null -w '%header{last-modified}' "$KEPLER_URL/dav/anna/drafts/letter" >uploaded-at
    # That date has whole seconds, and must differ from the time of the move.
    sleep 1
    # After a move within a folder, the link would first wait for the rest of an editor's save.
    kepler mv anna/drafts/letter anna/final
    # The sweep that revokes the link runs after a start.
    stop a
    mapfile -t settings <node.env
    start a "${settings[@]}"
    eventually grep 'ending a link' a.log

    enable_https
    connect ben
    python3 "$vectors/../harness/servers/updater.py" 127.0.0.1 &
    eventually curl -s http://127.0.0.1:8245/
    kepler https follow - --nodes node-a <<<'http://anna:dns-password@127.0.0.1:8245/{node}'
    kepler alert add http://127.0.0.1:8000/ntfy/recorded --after 2h
    kepler backup add usb "node-a:$PWD/usb/repo" --password-file password \
        --exclude /cache --keep-daily 9 --bandwidth 50 >/dev/null
    kepler backup run usb --wait --json >earlier-run.json
    kepler rm Family/deleted
    kepler backup set usb --every 2d --keep-monthly 3 --sample 50
    kepler backup run usb --wait

    kepler user list --json >users.json
    kepler access --json >access.json
    kepler alert list --json >alerts.json
    # The paused backup makes it exit with 1.
    kepler backup status --json >backups.json || [ $? = 1 ]
    curl -fsS --oauth2-bearer "$KEPLER_TOKEN" "$KEPLER_URL/v1/ended-links" >ended-links.json
    stop a
    date +%s >recorded-at
    pack node-a node.env recorded-at devices television.key {selection,ended}.url root.pem usb password files bucket-settings \
        {welcome,users,access,alerts,backups,earlier-run,ended-links,mass-deletions}.json \
        anna.{seed,recovery} {stolen,home-only}.key pebble.{pem,key} uploaded-at new.token
}

# A release without second factors restores the backup of a user who has one.
record_restored() {
    tar -xzf "$vectors/family-4.tar.gz" usb/repo password
    start_with_secrets BACKUP_DIRS="$PWD/usb"
    kepler backup restore "node-a:$PWD/usb/repo" --password-file password
    stop a
    sed -i /^BACKUP_DIRS=/d node.env
    pack node-a node.env
}

# Syncs ben's home with `tablet`. Its rules follow a renamed folder, and it is left with a question.
sync_tablet() {
    mkdir -p tablet/{drafts,trip}
    for file in drafts/{sent,excluded,ignored} trip/photo; do echo "$file" >"tablet/$file"; done
    echo /drafts/ignored >tablet/.keplerignore
    on_device ben sync --two-way tablet kepler:ben --exclude /drafts/excluded
    kepler user add anna --read ben/trip >/dev/null
    mv tablet/drafts tablet/letters
    on_device ben sync --two-way tablet kepler:ben
    rm -r tablet/trip
    on_device ben sync --two-way tablet kepler:ben || [ $? = 1 ]
}

record_folder() {
    start_with_secrets
    add_user ben --write former
    sync_tablet
    mkdir -p laptop/empty laptop/kept
    for file in kept/{1..12} über {edited,deleted}-{before,here,there}; do echo "$file" >"laptop/$file"; done
    content 'two chunks' 1048676 >'laptop/two chunks'
    ln -s über laptop/link
    chmod 755 laptop/kept/1
    echo moved >laptop/moved-from
    on_device ben sync --two-way laptop kepler:former
    kepler mv former/ shared
    on_device ben sync --two-way laptop kepler:former
    echo edited | kepler put --force - shared/edited-before
    kepler rm shared/deleted-before
    echo added >laptop/added-before
    on_device ben sync --two-way laptop kepler:shared

    # The quota refuses the new file, so the delete of its predecessor waits.
    kepler quota shared 1100KB
    rm laptop/moved-from
    content moved 100000 >laptop/moved-to
    on_device ben sync --two-way laptop kepler:shared || [ $? = 1 ]
    kepler quota shared none

    # Only the state tells these changes from conflicts and from new files.
    for file in edited added; do
        echo "$file" >"laptop/$file-here"
        echo "$file" | kepler put --force - "shared/$file-there"
    done
    rm laptop/deleted-here
    kepler rm shared/deleted-there
    stop a
    date +%s >recorded-at
    pack node-a node.env recorded-at devices laptop tablet
}

"record_$kind"
