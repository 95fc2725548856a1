#!/usr/bin/env bash
# Runs the examples of `--help` as they are printed, as the owner and as a member who may use the folders that they name.
# Only ids and times are replaced. Examples that run until Ctrl-C, or need other machines or services, are left out.
. "$(dirname "$0")/../../harness/shell/family.sh"
configure 1 REPLICATION_FACTOR=1
pg_dump() { echo 'a dump'; }

# examples COMMAND: each with its comment.
examples() {
  # shellcheck disable=SC2086 # A command has up to two words.
  kepler $1 --help | sed -n '/^Example/,/^$/s/^  //p'
}

# with_real_values EXAMPLE
with_real_values() {
  case $1 in
  *--version*) echo "${1%--version*} --version $(kepler put a.txt docs/a.txt --json | jq -r .version)" ;;
  *bafy*) echo "${1/bafy*zdi/$(kepler put a.txt docs/a.txt --json | jq -r .cid)}" ;;
  *--link*) echo "${1/KLABCDEFGHIJKLMNOPQR/$(kepler share photos/ --json | jq -r .id)}" ;;
  *'key revoke'*) echo "${1/KPABCDEFGHIJKLMNOPQR/$(kepler key create --read docs/ --json | jq -r .id)}" ;;
  *) sed -E "s/--at (14:30|yesterday|'[^']*')/--at $(date -u +%FT%T.%3NZ)/; s/node-b/n1/" <<<"$1" ;;
  esac
}

# run_examples ROLE COMMAND...
run_examples() {
  local command lines line
  for command in "${@:2}"; do
    store docs/a.txt
    [ "$command" != restore ] || kepler rm docs/a.txt >/dev/null
    mapfile -t lines < <(examples "$command")
    [ ${#lines[@]} != 0 ] || fail "$command has no examples"
    for line in "${lines[@]}"; do
      [[ $1 == owner || $line != *'  as an admin'* ]] || continue
      line=${line%%  *}
      [[ $line != *--two-way* ]] || line=${line% --watch}
      (eval "$(with_real_values "$line")") </dev/null >../said 2>&1 || echo "$1: $line: $(tail -n 1 ../said)" >>../failures
    done
  done
}

# try_as ROLE NAME FLAG...: adds this user, and runs the examples of the role.
try_as() (
  KEPLER_TOKEN=$(new_member "${@:2}")
  HOME=$work/home-of-$1
  mkdir -p "$1/site" ~/Documents
  cd "$1"
  if [ "$1" = owner ]; then run_examples owner 'user add'; else new_member ben >/dev/null; fi
  new_member cleo >/dev/null
  echo 'a secret of the wiki' | tee a.txt photo.jpg cat.jpg site/index.html today.log >wiki.secret
  store docs/{notes,secret}.txt photos/{1,2,2019/a,2026/a}.jpg anna/Trip/a inbox/a
  tar c site | split --bytes 6000 --numeric-suffixes=1 --suffix-length 1 - part-
  kepler put --quiet part-? archive/
  run_examples "$1" '' put get cat append sync ls find stat cid du mkdir share cp log locate 'snapshot create' 'snapshot list' \
    mv restore 'snapshot delete' rm history quota access 'key create' 'key revoke' status health doctor completions
  if [ "$1" = member ]; then
    kepler stat anna/a.txt >/dev/null || echo 'a.txt is not in the home folder' >>../failures
    # A folder that she may write at the top still goes there.
    kepler put --quiet --recursive photos
    refuses 'no such' kepler ls anna/photos
  else
    kepler stat a.txt >/dev/null
    kepler user set anna --read Films/ >/dev/null 2>&1
    run_examples owner 'user set' tasks verify scrub repair 'key reset'
  fi
)

cluster 1
try_as member anna --write={docs,photos,www,dumps,logs,archive,inbox,documents,home,old-photos,backup}/ --share={photos,inbox}/
crash 1
cluster 1
try_as owner maria --admin
[ "$(examples 'key generate' | wc -l)" = 1 ] || echo 'a long example is wrapped' >>failures
[ ! -e failures ] || fail "$(cat failures)"
ok 'the examples work for a member and for the owner'
