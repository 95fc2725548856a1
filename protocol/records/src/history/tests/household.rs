//! Five weeks of a household, judged by what its members see: a restore gives the files of that time, or names those that it
//! cannot, and each of a file's last 200 saves comes back for 30 days. The judge knows only what each name held when, and nothing of the rules except their promise to the user.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use fastrand::Rng;
use kepler_testkit::effort::{find_seed, seeds};
use kepler_types::access::CallerId;
use kepler_types::chunk::ChunkId;
use kepler_types::name::Name;
use kepler_types::planted::{Bug, Bugs};
use kepler_types::time::{Instant, UnixMillis};
use kepler_types::version::head;

use super::world::{World, name};
use crate::history::as_of::{Point, Reach, state_at};
use crate::history::restore::Change;
use crate::history::shortage::{Shortage, Space};
use crate::history::sweep::{Pass, sweep};
use crate::history::timeline::{MAX_PAST_VERSIONS, Timeline};
use crate::history::{DAY, Folder, HOUR, MINUTE, earlier, later};

/// The keys of the household, and one that was stolen from it.
const OWN: CallerId = CallerId::Root;
const STOLEN: CallerId = CallerId::Anyone;

/// One content of a name, or its absence.
#[derive(Clone, Debug)]
struct Fact {
    since: UnixMillis,
    content: Option<ChunkId>,
    /// The file as its user knows it, whatever it is called.
    file: u64,
    by: CallerId,
}

struct Household {
    world: World,
    rng: Rng,
    facts: BTreeMap<Name, Vec<Fact>>,
    /// Makes contents and files distinct.
    counter: u64,
    /// The times just before attacks, which people ask for.
    alarms: Vec<UnixMillis>,
    shortage: Shortage,
    /// The names that restores got right, and those that they reported.
    exact: usize,
    reported: usize,
}

impl Household {
    fn new(seed: u64) -> Self {
        let mut world = World::new(30);
        (world.limits, world.caller) = ((MAX_PAST_VERSIONS, 1_000), Some(OWN));
        let (facts, alarms, shortage) = Default::default();
        let mut household = Self {
            world,
            rng: Rng::with_seed(seed),
            facts,
            counter: 0,
            alarms,
            shortage,
            exact: 0,
            reported: 0,
        };
        for folder in ["home/work", "home/letters", "away"] {
            ["a", "b", "c"].iter().for_each(|file| household.save(&format!("{folder}/{file}")));
        }
        household
    }

    fn note(&mut self, file: &str, identity: u64) {
        let live = head(self.world.live.get(&name(file)).into_iter().flatten());
        let content = live.and_then(|head| head.content.as_ref()).map(|content| content.root);
        let fact =
            Fact { since: self.world.now, content, file: identity, by: self.world.caller.clone().unwrap() };
        self.facts.entry(name(file)).or_default().push(fact);
    }

    fn identity(&self, file: &str) -> Option<u64> {
        self.facts.get(&name(file))?.last().filter(|fact| fact.content.is_some()).map(|fact| fact.file)
    }

    fn save_as(&mut self, file: &str, identity: Option<u64>) {
        self.counter += 1;
        self.world.save(file, &self.counter.to_string());
        self.note(file, identity.unwrap_or(self.counter));
    }

    fn save(&mut self, file: &str) {
        self.save_as(file, self.identity(file));
    }

    fn delete(&mut self, file: &str) {
        self.world.delete(file);
        self.note(file, 0);
    }

    fn rename(&mut self, from: &str, to: &str) {
        let identity = self.identity(from).unwrap();
        self.world.rename(from, to);
        self.note(to, identity);
        self.note(from, 0);
    }

    /// Lets up to `most` pass. Tombstones are collected every ten seconds.
    fn pause(&mut self, most: Duration) {
        let before = self.world.now;
        self.world.wait(Duration::from_millis(self.rng.u64(..=most.as_millis() as u64)));
        if before.0 / 10_000 != self.world.now.0 / 10_000 {
            self.world.tombstones.clear();
        }
    }

    fn files(&self, prefix: &str) -> Vec<String> {
        self.world
            .live
            .keys()
            .map(Name::to_string)
            .filter(|file| file.starts_with(prefix) && !file.starts_with('\u{1}'))
            .collect()
    }

    fn edit(&mut self, file: &str) {
        let (editor, pace) = (self.rng.u8(..3), [MINUTE / 4, MINUTE * 4, MINUTE * 30][self.rng.usize(..3)]);
        for _ in 0..self.rng.usize(1..if pace < MINUTE { 30 } else { 6 }) {
            let (identity, other) = (self.identity(file), format!("{file}~"));
            match editor {
                0 => self.save(file),
                1 => {
                    self.rename(file, &other);
                    self.save_as(file, identity);
                    self.delete(&other);
                }
                _ => {
                    self.save_as(&other, identity);
                    self.rename(&other, file);
                }
            }
            self.pause(pace);
        }
    }

    fn use_database(&mut self) {
        let pace = [MINUTE / 30, MINUTE * 2][self.rng.usize(..2)];
        for _ in 0..self.rng.usize(5..60) {
            self.save("home/db-journal");
            self.pause(pace / 4);
            self.save("home/db");
            self.delete("home/db-journal");
            self.pause(pace);
        }
    }

    /// Encrypts a folder, soon after somebody has worked in it. The household then goes on with the files.
    fn attack(&mut self, folder: &str) {
        self.alarms.push(self.world.now);
        self.world.caller = Some(if self.rng.bool() { OWN } else { STOLEN });
        let method = self.rng.u8(..4);
        for file in self.files(folder) {
            let locked = format!("{file}.locked");
            match method {
                0 => self.save(&file),
                1 => {
                    self.save(&file);
                    self.rename(&file, &locked);
                }
                2 => {
                    self.rename(&file, &locked);
                    self.save(&locked);
                }
                _ => {
                    self.save(&locked);
                    self.delete(&file);
                }
            }
        }
        self.world.caller = Some(OWN);
    }

    /// Another program fills the disk, which otherwise has room, for up to half a day.
    fn download(&mut self) {
        for free in [500, 0, 0] {
            self.pause(HOUR * 6);
            let space = Space {
                used: 500,
                free,
                reserve: 0,
                disks: 1_000,
                capacity: None,
                is_capped: false,
                has_outage: false,
            };
            let now = Instant::ZERO + Duration::from_millis(self.world.now.0);
            let bytes = self.shortage.evictable(now, space, u64::MAX);
            if bytes > 0 {
                self.world.run(sweep(Pass::Evict(bytes))).unwrap();
            }
        }
    }

    fn act(&mut self) {
        let files = self.files("");
        let files: Vec<&String> = files.iter().filter(|file| !file.starts_with("home/db")).collect();
        let file = files[self.rng.usize(..files.len())].clone();
        let folder = Folder::of(&name(&file)).to_string();
        let other = format!(
            "{}/{}",
            ["home/work", "home/letters", "away"][self.rng.usize(..3)],
            self.rng.char('a'..='e')
        );
        match self.rng.u8(..21) {
            0..8 => self.edit(&file),
            8..11 => self.use_database(),
            11..14 => self.save(&other),
            14 if files.len() > 5 => self.delete(&file),
            15 | 16 if other != file => self.rename(&file, &other),
            20 => self.download(),
            17 => {
                let to = format!("home/{}/", self.counter);
                self.counter += 1;
                self.files(&folder)
                    .iter()
                    .for_each(|file| self.rename(file, &file.replacen(&folder, &to, 1)));
            }
            _ => {
                self.edit(&file);
                self.attack(&folder);
            }
        }
    }

    /// Restores `folder` in a copy of the world as a node does. Returns that world, and the names that were reported.
    fn restore(&mut self, folder: &Folder, time: UnixMillis) -> (World, BTreeSet<Name>) {
        let (mut world, mut reported, point) = (self.world.clone(), BTreeSet::new(), Point::Time(time));
        let reach = Reach::Since(world.policy(folder.as_str()).reach);
        for name in self.facts.keys().filter(|name| folder.contains(name.as_str())) {
            let Timeline { name, live, past, .. } = world.timeline(name);
            let mut state = state_at(&live, &past, &point, reach);
            if state.is_absent() && !live.is_empty() {
                state.doubt = world.trail(&name, |_| true).doubt_about_deleting(folder, &point);
            }
            reported.extend(state.doubt.map(|_| name.clone()));
            if let Some(change) = Change::plan_for(name, &live, &state) {
                world.run(change.apply()).unwrap();
            }
        }
        (world, reported)
    }

    fn judge(&mut self, folder: &Folder, time: UnixMillis) -> Result<(), String> {
        let (restored, reported) = self.restore(folder, time);
        let at = |facts: &[Fact]| facts.iter().rposition(|fact| fact.since <= time);
        let then = |facts: &[Fact]| facts.get(at(facts)?).filter(|fact| fact.content.is_some()).cloned();
        for (name, facts) in self.facts.iter().filter(|(name, _)| folder.contains(name.as_str())) {
            let fail = |what: &str| Err(format!("{what}: {name}, restored to {time} at {}", self.world.now));
            let content =
                head(restored.live.get(name).into_iter().flatten()).and_then(|head| head.content.as_ref());
            let (now, wanted) = (facts.last().filter(|fact| fact.content.is_some()), then(facts));
            if let Some(now) = now.filter(|_| content.is_none()) {
                // The file may be back under the name that it had then, or be reported under that name.
                let had_it = |facts: &[Fact]| then(facts).is_some_and(|fact| fact.file == now.file);
                let homes: Vec<&Name> =
                    self.facts.iter().filter(|(_, facts)| had_it(facts)).map(|(name, _)| name).collect();
                let is_back = homes.iter().any(|home| folder.contains(home.as_str()));
                if wanted.is_some() || !homes.is_empty() && !is_back {
                    return fail("deleted a file that existed then");
                }
            }
            if !reported.contains(name) {
                if content.map(|content| content.root) != wanted.and_then(|fact| fact.content) {
                    return fail("wrong without a word");
                }
                self.exact += 1;
                continue;
            }
            self.reported += 1;
            let Some(wanted) = wanted else { continue };
            let next = at(facts).and_then(|index| facts.get(index + 1));
            if next.is_none_or(|next| next.since >= later(wanted.since, MINUTE * 10) || next.by != wanted.by)
            {
                return fail("lost a version that was no quick save");
            }
        }
        Ok(())
    }

    /// Checks that the last 200 saves of a name, if they ended within 30 days, can be fetched.
    fn judge_saves(&mut self) -> Result<(), String> {
        let (name, facts) = self.rng.choice(&self.facts).unwrap();
        let timeline = self.world.timeline(name);
        let kept: BTreeSet<ChunkId> =
            timeline.versions().filter_map(|it| Some(it.content.as_ref()?.root)).collect();
        let saves =
            facts.windows(2).rev().filter_map(|pair| Some((pair[0].content?, pair[1].since))).take(200);
        let mut recent = saves.filter(|(_, ended)| later(*ended, DAY * 30) > self.world.now);
        match recent.find(|(content, _)| !kept.contains(content)) {
            Some((_, ended)) => Err(format!("lost a recent save: {name}, replaced at {ended}")),
            None => Ok(()),
        }
    }

    /// A time that can be restored: any, one near a change, or one just before an attack.
    fn some_time(&mut self) -> UnixMillis {
        let (reach, now) = (self.world.policy("").reach, self.world.now);
        let times: Vec<UnixMillis> = match self.rng.u8(..4) {
            0 => Vec::new(),
            1 => self.alarms.clone(),
            _ => self.facts.values().flatten().map(|fact| fact.since).collect(),
        };
        let times: Vec<UnixMillis> = times.into_iter().filter(|time| *time >= reach).collect();
        self.rng.choice(times).unwrap_or_else(|| UnixMillis(self.rng.u64(reach.0..=now.0)))
    }
}

/// Returns how many names the restores got right, and how many they reported.
fn play(seed: u64) -> Result<(usize, usize), String> {
    let mut household = Household::new(seed);
    let began = household.world.now;
    while earlier(household.world.now, DAY * 35) < began {
        household.act();
        let most = [MINUTE * 5, HOUR, HOUR * 23][household.rng.usize(..3)];
        household.pause(most);
        household.world.sweep();
        let folder = ["", "home/", "home/work/"][household.rng.usize(..3)].parse().unwrap();
        let time = household.some_time();
        household
            .judge(&folder, time)
            .and(household.judge_saves())
            .map_err(|fault| format!("seed {seed}: {fault}"))?;
    }
    Ok((household.exact, household.reported))
}

#[test]
fn a_restore_gives_the_exact_state_or_names_each_file_for_which_it_cannot() {
    let counts = seeds(100, 1).map(|seed| play(seed).unwrap());
    let (exact, reported) = counts.fold((0, 0), |sum, one| (sum.0 + one.0, sum.1 + one.1));
    println!("{exact} names were exact, and {reported} were reported");
    assert!(reported > 0 && reported * 20 < exact);
}

#[test]
fn the_household_notices_thinning_by_the_clock_and_a_gap_that_is_taken_for_absence() {
    for (bug, known) in [(Bug::ThinsByClock, 0), (Bug::GapIsAbsence, 0)] {
        let _planted = Bugs::from([bug]).plant();
        find_seed(bug, known, 4, |seed| play(seed).err());
    }
}
