# What the scripts of this folder share. The environment names endpoints of all nodes (S3_ENDPOINTS) and the key, as for AWS.
set -euo pipefail
read -ra endpoints <<< "$S3_ENDPOINTS"

# Runs a command with AWS_ENDPOINT_URL at one node after another, until one has done it.
anywhere() {
  for AWS_ENDPOINT_URL in "${endpoints[@]}" "${endpoints[@]}"; do
    export AWS_ENDPOINT_URL
    if "$@"; then return 0; fi
    echo "not at $AWS_ENDPOINT_URL: $*" >&2
  done
  return 1
}

# The first of two values with FULL=1, else the second.
scaled() { if [ "${FULL:-}" = 1 ]; then echo "$1"; else echo "$2"; fi; }

# Has the first node killed while the next command runs.
kill_soon() {
  echo "KILL"
}

# Waits until the first node has been killed.
wait_for_death() {
  local address=${endpoints[0]#http://}
  while true 2> /dev/null <> "/dev/tcp/${address/://}"; do sleep 0.2; done
}

# A folder with files of some sizes and odd names.
tree() {
  mkdir -p "$1/sub folder/deep"
  for number in $(seq "${2:-$(scaled 20 6)}"); do head -c $((number * 9000)) /dev/urandom > "$1/sub folder/$number"; done
  echo odd > "$1/a b+c%é'&.txt"
  : > "$1/sub folder/deep/empty"
}
