# shellcheck shell=bash
# What the tests of one node on real file systems share. Its data directory is system/node.
. "$(dirname "${BASH_SOURCE[0]}")/nodes.sh"
mkdir system disk files
CLUSTER_KEY=$(kepler key generate)
export CLUSTER_KEY DATA_DIR=system/node CHUNK_SIZE_MB=1 MIN_FREE_MB=4
configure 1 NODE_ID=node-a ZONE= BACKUP_DIRS=

# store_files PREFIX COUNT BYTES: adds files to the folder `files`, here and in the store.
store_files() {
  head -c $(($2 * $3)) /dev/urandom | split --bytes "$3" --suffix-length 4 - "files/$1"
  kepler sync --quiet files kepler:files
}

serves_files() {
  rm -rf fetched
  kepler get -r files fetched --quiet
  diff -r files fetched
}

# exports_files FOLDER...
exports_files() {
  rm -rf exported
  kepler-node export "$@" --folder files --to exported >export.log 2>&1 && diff -r files exported/files
}

# leave_free MIB: fills the rest of the system disk.
leave_free() { fallocate --length "$(($(df --output=avail -BK system | tr -dc 0-9) - $1 * 1024))K" system/filler; }

# Whether the data directory has no more small chunks than are too few for a pack.
has_made_way() { kepler disk list --json | jq --exit-status 'first(.. | .bytes? | numbers) < 4e6'; }
