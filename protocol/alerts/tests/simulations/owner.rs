//! The judge: what the owner believes after reading the messages, against what is wrong in the world.

use std::collections::{BTreeMap, BTreeSet};

use crate::world::{AFTER, Faults, TICK};

/// A problem that a node with a way to the receiver has seen for this long is announced. It is the sum of the delay, the
/// turns of two other watchers, the longest backoff, and a few checks.
const ANNOUNCED_WITHIN: u64 = AFTER + AFTER / 2 + 300 + 4 * TICK;

/// The last message about a problem.
struct News {
    is_open: bool,
    /// Its sender, until that could store it or was restarted.
    unsaved_on: Option<usize>,
    /// The nodes that it can have reached by replication.
    stored_on: BTreeSet<usize>,
}

pub struct Owner {
    size: usize,
    news: BTreeMap<String, News>,
    /// Since when a node could have told the owner of a problem that the owner does not know of.
    silent_since: BTreeMap<(usize, String), u64>,
}

impl Owner {
    pub const fn new(size: usize) -> Self {
        Self { size, news: BTreeMap::new(), silent_since: BTreeMap::new() }
    }

    pub fn judge_tick(
        &mut self,
        seconds: u64,
        faults: &Faults,
        messages: &[(usize, String)],
    ) -> Result<(), String> {
        self.replicate(faults);
        for (sender, message) in messages {
            self.read(*sender, message, faults)
                .map_err(|problem| format!("a false end: {problem} at {seconds} s"))?;
        }
        let before = std::mem::take(&mut self.silent_since);
        for node in 0..self.size {
            for problem in self.visible_to(node, faults) {
                // A node cannot contradict a message that it cannot know of.
                let can_know = |news: &News| news.stored_on.contains(&node) || news.unsaved_on == Some(node);
                if self.news.get(&problem).is_some_and(|news| news.is_open || !can_know(news)) {
                    continue;
                }
                let key = (node, problem);
                let since = before.get(&key).copied().unwrap_or(seconds);
                if seconds - since >= ANNOUNCED_WITHIN {
                    return Err(format!(
                        "not announced: {}, which n{node} sees from {since} s to {seconds} s",
                        key.1
                    ));
                }
                self.silent_since.insert(key, since);
            }
        }
        Ok(())
    }

    /// After all faults have ended, only the lack of members may be open.
    pub fn judge_end(&self) -> Result<(), String> {
        // A start that a full node sent and then lost in a restart is known to nobody.
        let open = self.news.iter().filter(|(_, news)| news.is_open && !news.stored_on.is_empty());
        let believed: Vec<&str> = open.map(|(problem, _)| problem.as_str()).collect();
        let expected: &[&str] = if self.size < 3 { &["too few members"] } else { &[] };
        if believed == expected { Ok(()) } else { Err(format!("no end: the owner believes {believed:?}")) }
    }

    /// The error is a problem that the message calls resolved although it exists.
    fn read(&mut self, sender: usize, message: &str, faults: &Faults) -> Result<(), String> {
        let mut heading = "";
        for line in message.lines().skip(1) {
            let Some(problem) = line.strip_prefix("- ") else {
                heading = line;
                continue;
            };
            if heading == "Still open:" {
                continue;
            }
            let problem = problem.trim_start_matches("keeps coming back: ").to_owned();
            let is_open = heading.is_empty();
            if !is_open && self.lasting(faults).contains(&problem) {
                return Err(problem);
            }
            let news = match faults.full.contains(&sender) {
                true => News { is_open, unsaved_on: Some(sender), stored_on: BTreeSet::new() },
                false => News { is_open, unsaved_on: None, stored_on: [sender].into() },
            };
            self.news.insert(problem, news);
        }
        Ok(())
    }

    /// All problems that exist, whether or not any node can see them.
    fn lasting(&self, faults: &Faults) -> Vec<String> {
        let local = (0..self.size).flat_map(|node| local_problems(node, faults));
        let away = faults.down.iter().map(|node| format!("n{node} is away"));
        local.chain(away).chain(faults.broken_ends(self.size).map(broken_link)).collect()
    }

    fn replicate(&mut self, faults: &Faults) {
        for news in self.news.values_mut() {
            let sources = news.stored_on.clone();
            let is_reached = |node: &usize| sources.iter().any(|source| faults.connects(*source, *node));
            news.stored_on.extend((0..self.size).filter(is_reached));
            news.unsaved_on.take_if(|sender| faults.down.contains(sender));
            news.stored_on.extend(news.unsaved_on.take_if(|sender| !faults.full.contains(sender)));
        }
    }

    /// The problems that a node can see and report.
    fn visible_to(&self, node: usize, faults: &Faults) -> Vec<String> {
        if faults.down.contains(&node) || faults.offline.contains(&node) {
            return Vec::new();
        }
        let of_member = |other| match faults.connects(node, other) {
            true => local_problems(other, faults),
            false => vec![format!("n{other} is away")],
        };
        let reaches_both =
            |(one, other): &(usize, usize)| faults.connects(node, *one) && faults.connects(node, *other);
        let links = faults.broken_ends(self.size).filter(reaches_both).map(broken_link);
        (0..self.size).flat_map(of_member).chain(links).collect()
    }
}

/// The problems that a node knows of by itself.
fn local_problems(node: usize, faults: &Faults) -> Vec<String> {
    let mut problems: Vec<String> =
        faults.late_backups.iter().map(|backup| format!("backup {backup} is late")).collect();
    if faults.full.contains(&node) {
        problems.push(format!("n{node} is full"));
    }
    if faults.failed_disks.contains(&node) {
        problems.push(format!("a disk of n{node} has failed"));
    }
    if faults.restored.contains(&node) {
        problems.push(format!("n{node} was restored"));
    }
    problems
}

fn broken_link((one, other): (usize, usize)) -> String {
    format!("n{one} cannot reach n{other}")
}
