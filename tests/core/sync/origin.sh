#!/usr/bin/env bash
# A state that does not describe its folder deletes nothing.
. "$(dirname "$0")/../../harness/shell/sync.sh"
member_cluster 1
mkdir -p a/private a/work copy
for name in letter video old private/diary work/todo; do echo $name >a/$name; done
kepler sync --two-way a $store --exclude /private/ --quiet

tar -C a --exclude video -c . | tar -C copy -x
once copy 2>said
grep -q 'was copied or restored' said
holds copy/video video
mv copy moved
rm moved/old
once moved a
[ ! -e a/old ]
ok 'a partial copy is merged, and a moved folder keeps its state'

if [ -f /etc/machine-id ]; then
  echo another >machine-id
  mount --bind machine-id /etc/machine-id
  rm moved/video
  once moved 2>said
  umount /etc/machine-id
  grep -q 'another machine' said
  holds moved/video video
  ok 'a state from another machine is merged'
fi

truncate --size 8192 a/.kepler/state.db
rm a/video
echo new >a/new
refuses 'is damaged' kepler sync --status a
once a 2>said
grep -q 'is damaged, and was set aside' said
holds a/video video
kepler stat shared/new
refuses diary kepler stat shared/private/diary
ok 'a damaged state is set aside, and the rules stay'

refuses 'has a two-way sync of its own' kepler sync --two-way a/work/team kepler:anna/team
[ ! -e a/work/team ]
mkdir team
echo plan >team/plan
kepler sync --two-way team kepler:anna/team --quiet
mv team a/work/
once a
says a 'work/team/: it has a two-way sync of its own'
kepler mv shared/work shared/job
once a
kepler sync --two-way "$(dirname a/*/team/plan)" --quiet
kepler stat anna/team/plan
refuses plan kepler stat shared/job/team/plan
ok 'a synchronized folder inside another is refused, or left alone'
