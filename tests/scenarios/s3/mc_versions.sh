#!/usr/bin/env bash
# The MinIO client's commands for versions, undo, retention, legal holds and lifecycle rules, through two nodes.
# shellcheck source=tests/scenarios/s3/lib.sh
. "$(dirname "$0")/lib.sh"
export MC_UPDATE=off

refused() {
  if "$@"; then
    echo "succeeded: $*" >&2
    return 1
  fi
}

# The id of an object's current version.
current() {
  mc stat --json "$1" | sed -E 's/.*"versionID":"([^"]+)".*/\1/'
}

mc alias set one "${endpoints[0]}" root keplerfs
mc alias set other "${endpoints[-1]}" root keplerfs

mc mb one/versions
mc version enable one/versions
mc version info other/versions | grep enabled
for text in first second; do echo "$text" | mc pipe one/versions/dir/note; done
mc rm one/versions/dir/note
test "$(mc ls --versions --recursive other/versions | grep -c note)" = 3
mc undo other/versions/dir/note
mc cat one/versions/dir/note | grep second
mc undo other/versions/dir/note
mc cat one/versions/dir/note | grep first
mc version suspend one/versions
mc version info other/versions | grep suspended

mc ilm rule add --prefix logs/ --expire-days 30 one/versions
mc ilm rule add --noncurrent-expire-days 7 --noncurrent-expire-newer 3 --expire-delete-marker one/versions
mc ilm rule add --tags colour=red --size-gt 1MiB --expire-days 90 one/versions
mc ilm rule export other/versions > rules.json
mc ilm rule rm --all --force one/versions
refused mc ilm rule ls other/versions
mc ilm rule import one/versions < rules.json
mc ilm rule ls other/versions | grep logs/
refused mc ilm rule add --transition-days 1 --transition-tier COLD one/versions
refused mc rb one/versions
mc rb --force one/versions

mc mb --with-lock one/locked
mc retention set --default governance 1d one/locked
mc retention info --default other/locked | grep GOVERNANCE
echo kept > note
mc cp note other/locked/note
id=$(current one/locked/note)
refused mc rm --version-id "$id" one/locked/note
mc retention set governance 30d one/locked/note
mc retention info other/locked/note | grep GOVERNANCE
mc legalhold set one/locked/note
mc legalhold info other/locked/note | grep ON
refused mc rm --bypass --version-id "$id" one/locked/note
mc legalhold clear one/locked/note
mc retention clear one/locked/note
mc rm --version-id "$id" other/locked/note
mc cp --retention-mode compliance --retention-duration 1d note one/locked/evidence
refused mc rb --force one/locked
mc cat --version-id "$(mc ls --versions --json other/locked | sed -nE '$s/.*"versionId":"([^"]+)".*/\1/p')" other/locked/evidence | grep kept
