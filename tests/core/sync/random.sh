#!/usr/bin/env bash
# Three users edit at random while their syncs and the nodes are killed. SEED repeats their choices.
. "$(dirname "$0")/../../harness/shell/sync.sh"
member_cluster 3
RANDOM=${SEED:-1}
folders=(a b c) names=(one two dir/one dir/two dir/deep/one)
steps=$(scaled 1000 60)
# One node is killed and restarted in each round.
round=$(scaled 40 20)
all=http://127.0.0.1:3001,http://127.0.0.1:3002,http://127.0.0.1:3003
mkdir a b c given-up
for folder in a b c; do KEPLER_URL=$all follow $folder; done

for step in $(seq "$steps"); do
  folder=${folders[RANDOM % 3]}
  file=$folder/${names[RANDOM % 5]} other=$folder/${names[RANDOM % 5]}
  echo "$step" >next
  cp next saving
  mv saving "$folder/only-$folder"
  # Renames that replace nothing show exactly which contents a user gave up.
  case $((RANDOM % 10)) in
    0)
      unfollow "$folder"
      KEPLER_URL=$all follow "$folder"
      ;;
    1) mv "$file" "given-up/$step" 2>/dev/null || true ;;
    2) mv --no-clobber "$file" "$other" 2>/dev/null || true ;;
    *)
      mv "$file" "given-up/$step" 2>/dev/null || true
      echo "save $step" >next
      mkdir -p "${file%/*}" && mv --no-clobber next "$file" || true
      [ -e next ] || echo "save $step" >>saved
      ;;
  esac
  node=$((step / round % 3 + 1))
  case $((step % round)) in 5) crash $node ;; 15) start $node ;; esac
  sleep "0.$((RANDOM % 5))"
done
unfollow a b c

settle() {
  for folder in a b c a b c; do once "$folder" || { kepler sync --resume apply "$folder" && false; } || return; done
  agree a b && agree a c
}
eventually settle
cursor=$(api /v1/changes | jq -r .cursor)
once a b c
api "/v1/changes?cursor=$cursor" | jq -e '.changes == []'
lost=$(comm -23 <(sort saved) <(grep -rh --exclude-dir .kepler save a given-up | sort))
[ -z "$lost" ] || fail "lost: $lost"
[ "$(echo a/only-*)" = 'a/only-a a/only-b a/only-c' ] || fail "one writer made a conflict: $(ls a)"
ok 'every save survives, all folders agree, and another pass writes nothing'

rm a/only-a
once a
KEPLER_URL=http://127.0.0.1:3002 once c
once a
[ ! -e a/only-a ]
agree a c
ok 'a delete reaches a client whose cursor is refused'
