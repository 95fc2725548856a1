#!/usr/bin/env bash
# A new cluster restores the repository of an earlier release, and continues it.
. "$(dirname "$0")/../../harness/shell/offsite.sh"
. "$root/tests/vectors/lib.sh"
demand restic
open_archive "${ARCHIVE:-family-1}"
export RESTIC_REPOSITORY=$work/usb/repo
cluster 1

kepler backup restore "n1:$RESTIC_REPOSITORY" --password-file password
on_device new login "$KEPLER_URL" --user ben <<<'password of ben'
on_device new sync --quiet kepler:Family/files back
diff <(describe files) <(describe back)
[ "$(on_device new ls Family/)" = Family/files/ ]
refuses 'may not write' on_device new put password Films/other
for key in "$(cat television.key)" "$(jq --raw-output .token devices/ben/.config/kepler/login.json)"; do
  [ "$(kepler --token "$key" cat Films/film)" = Films/film ]
done
refuses 'the name or the password is wrong' on_device removed login "$KEPLER_URL" --user removed <<<'password of removed'
ok 'files, users and keys come back'

# Releases before 0.5.0 have no second factor and no reset of the keys.
if [ -e anna.seed ]; then
  demand oathtool
  refuses 'already used' log_in_anna "$(sed -n 1p anna.recovery)"
  log_in_anna "$(oathtool --totp --base32 --now '30 seconds' "$(<anna.seed)")"
  refuses '"status":401' curl --fail-with-body --silent --oauth2-bearer "$(<stolen.key)" "$KEPLER_URL/v1/me"
  ok 'the second factor comes back, and a key that was reset does not'
fi

# Releases before 0.6.0 have no provider.
if [ -e new.token ]; then
  kepler oidc status | grep 'Connected: ben'
  ok 'the provider and its connection come back'
fi

kepler backup restore "n1:$RESTIC_REPOSITORY" --password-file password --snapshot "$(jq --raw-output .last.id earlier-run.json)"
[ "$(on_device new cat Family/deleted)" = Family/deleted ]
ok 'an earlier run has the file that was deleted after it'

on_device new put --quiet password Family/new
kepler backup add usb "n1:$RESTIC_REPOSITORY" --password-file password >/dev/null
kepler backup run usb --wait
kepler backup prune usb
kepler backup check usb
restic --no-cache --quiet check --read-data
restic --no-cache --quiet restore latest --target restored
diff <(describe files) <(describe restored/files/Family/files)
cmp password restored/files/Family/new
ok 'the repository takes a new run, which restic restores'
