//! Actions that were given out, what each was given out for, and what follows from its answer. And what peers ask: which
//! chunks are here, and whether a copy is promised to stay.
//!
//! An id is used once; an answer too many is an answer to nothing. The store is asked for at most [`MAX_SERVING`]
//! questions of peers at a time; who comes then is told nothing that it could act upon.

use std::collections::BTreeMap;

use kepler_types::chunk::ChunkId;
use kepler_types::node_id::NodeId;
use kepler_types::time::Instant;

use super::message::{Answer, Held, Holds, Item, MAX_CHUNKS, Question, Vouch};
use super::rings::Rings;
use super::rules::Kept;
use super::{Action, ActionId, Done, Event, Replicator, Sent};

/// Questions of peers that wait for the store.
const MAX_SERVING: usize = 1024;

/// Counts the batches of copies to be released: what was asked for an earlier one counts for nothing.
pub(super) type Batch = u64;

/// Names a sheet of the survey.
pub(super) type SheetId = u64;

/// What an action was given out for.
#[derive(Debug)]
pub(super) enum Call {
    /// For the pass that begins.
    Sum,
    /// For the pass under way.
    Page,
    /// For copies that owners lack and that there was no room to remember.
    LeftOut,
    /// For another list that was full.
    Resumed(List),
    Compare(NodeId),
    /// Whether it is there.
    Presence(NodeId),
    Survey(Asked),
    Check(Vec<ChunkId>, NodeId),
    References(Batch, Vec<ChunkId>),
    Vouch(Batch, Vec<ChunkId>, NodeId),
    Send(ChunkId, NodeId),
    Fetch(ChunkId),
    Release(ChunkId),
    Known(Vec<ChunkId>),
    Collect(Vec<ChunkId>),
    Refer,
    Recount,
    Search,
    Recheck,
    Scrub,
    Look(u64, Vec<Item>),
    Promise(Asker),
    /// For a survey of stripes.
    Pieces(Asked),
    /// For a peer's survey, whose question has this token.
    Inspect(u64),
    /// The present step of the job on a stripe with this number.
    Job(u64),
    /// A peer was told to look at a stripe; its answer changes nothing.
    Told,
}

/// A question about chunks of a sheet.
#[derive(Debug)]
pub(super) struct Asked {
    pub(super) sheet: SheetId,
    pub(super) owner: NodeId,
    /// Which chunks of the sheet.
    pub(super) places: Vec<usize>,
}

/// Who asked for promises.
#[derive(Debug)]
pub(super) struct Asker {
    pub(super) token: u64,
    /// For each chunk whether it belongs here.
    pub(super) mine: Vec<bool>,
    /// Whether the question was one about many.
    pub(super) many: bool,
}

/// A list that goes on where it stopped once it has room again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum List {
    /// Chunks that nothing refers to.
    Collection,
    /// Superfluous copies.
    Releases,
    /// Chunks that should be here and whose files are gone.
    Fetches,
}

/// The actions under way.
#[derive(Debug, Default)]
pub(super) struct Calls {
    under_way: BTreeMap<ActionId, Call>,
    last: u64,
}

impl Calls {
    /// The id of another action.
    pub(super) fn begin(&mut self, call: Call) -> ActionId {
        self.last += 1;
        let id = ActionId(self.last);
        self.under_way.insert(id, call);
        id
    }
}

/// What a peer has of so many chunks that it was asked about; nothing if it did not say so of each.
fn held(answer: Option<Answer>, asked: usize) -> Option<Vec<Holds>> {
    match answer {
        Some(Answer::Holds(holds)) if holds.len() == asked => Some(holds),
        _ => None,
    }
}

impl Replicator {
    /// A peer answered, or did not.
    pub(super) fn answer(&mut self, now: Instant, id: ActionId, answer: Option<Answer>) {
        let Some(call) = self.calls.under_way.remove(&id) else { return };
        match call {
            Call::Compare(peer) => {
                if self.rounds.answered(now, self.rings.epoch(), peer, answer) {
                    self.begin_pass();
                }
            }
            Call::Presence(node) => {
                if answer.is_some() {
                    self.rings.is_there(now, &node);
                }
            }
            Call::Survey(asked) => self.surveyed(now, &asked, held(answer, asked.places.len())),
            Call::Check(chunks, to) => {
                let holds = held(answer, chunks.len());
                if let Some(step) = self.plan.checked(now, chunks, to, holds) {
                    self.step(step);
                }
            }
            Call::Vouch(batch, chunks, owner) => self.vouched(batch, &chunks, owner, answer),
            Call::Known(asked) => self.known(&asked, held(answer, asked.len())),
            Call::Pieces(asked) => {
                let pieces = if let Some(Answer::Pieces(pieces)) = answer { Some(pieces) } else { None };
                self.pieces_told(now, &asked, pieces);
            }
            Call::Job(job) => self.job_vouched(now, job, answer == Some(Answer::Vouched(true))),
            Call::Told => {}
            // Not a question's id: the executor is confused, the action is still awaited.
            other => drop(self.calls.under_way.insert(id, other)),
        }
    }

    /// The executor has done something, or failed to.
    pub(super) fn done(&mut self, now: Instant, id: ActionId, done: Done) {
        let Some(call) = self.calls.under_way.remove(&id) else { return };
        match (call, done) {
            (Call::Sum, Done::Summed(sums)) => self.summed(now, sums),
            (Call::Page, Done::Page(page)) => self.page(now, page),
            (Call::LeftOut, Done::Page(page)) => self.resumed_copies(now, page),
            (Call::Resumed(list), Done::Page(page)) => self.resumed(now, list, page),
            (Call::Look(token, items), Done::Looked(holds)) => self.looked(token, &items, holds),
            (Call::Promise(asker), Done::Promised(given)) => self.promised(asker, given),
            (Call::References(batch, chunks), Done::References(references)) => {
                self.ask_for_promises(now, batch, chunks, references);
            }
            (Call::Send(chunk, to), Done::Sent(sent)) => self.sent(now, chunk, to, sent),
            (Call::Fetch(chunk), Done::Fetched(size)) => self.fetches.fetched(now, chunk, size.is_some()),
            (Call::Fetch(chunk), Done::NoRoom) => self.fetches.postpone(now, chunk),
            (Call::Fetch(chunk), Done::NotNeeded { in_doubt }) => {
                self.fetches.not_needed(now, chunk);
                if in_doubt {
                    self.doubts.suspect(now, self.config.inventory_interval);
                }
            }
            (Call::Release(chunk), Done::Released(result)) => self.released(now, chunk, result),
            (Call::Collect(decided), Done::Collected { chunks, bytes }) => {
                self.collected(&decided, chunks, bytes);
            }
            (Call::Pieces(asked), Done::Inspected(pieces)) => self.pieces_told(now, &asked, pieces),
            (Call::Inspect(token), Done::Inspected(pieces)) => {
                self.serving -= 1;
                self.actions.push_back(Action::Answer {
                    token,
                    answer: pieces.map_or(Answer::Later, Answer::Pieces),
                });
            }
            (Call::Job(job), Done::Mended(sent)) => self.job_made(now, job, &sent),
            (Call::Job(job), Done::References(mut dots)) => self.job_read(now, job, dots.pop().flatten()),
            (Call::Job(job), Done::Promised(given)) => self.job_vouched(now, job, given == [true]),
            (Call::Job(job), Done::Released(result)) => self.job_released(now, job, result),
            (Call::Refer, Done::Referred(is_complete)) => self.referred(now, is_complete),
            // What it could not do is found by the next pass.
            (Call::Recount, Done::Recounted) => self.recounting = false,
            (Call::Search, Done::Searched(whole)) => self.search.ended(now, whole),
            (Call::Recheck, Done::Rechecked(step)) => self.rechecked(now, &step),
            (Call::Scrub, Done::Scrubbed(step)) => {
                let over = self.scrub.stepped(now, &step);
                for chunk in step.bad {
                    self.lost(now, chunk);
                }
                self.events.extend(over);
            }
            // Done with something else than was asked: the executor is confused, the action is still awaited.
            (call, _) => drop(self.calls.under_way.insert(id, call)),
        }
    }

    fn sent(&mut self, now: Instant, chunk: ChunkId, to: NodeId, sent: Sent) {
        let bytes = match sent {
            Sent::Stored(bytes) => bytes,
            Sent::NotHere => {
                self.plan.remove(chunk, to);
                return;
            }
            Sent::Failed => return self.plan.failed(now, chunk, to),
        };
        self.plan.copied(chunk, to);
        self.resume.copied(chunk, to);
        self.rounds.progress();
        self.repaired.0 += 1;
        self.repaired.1 += bytes;
        self.rate.add(now, bytes);
        if bytes > 0 {
            self.rounds.filled.insert(to);
            self.events.push_back(Event::Moved { chunk, to, bytes });
        }
    }

    fn released(&mut self, now: Instant, chunk: ChunkId, result: Result<u64, Kept>) {
        let counted = self.releases.released(&chunk, result.is_ok());
        match result {
            Ok(bytes) => {
                self.pass.released(counted);
                self.rounds.progress();
                self.events.push_back(Event::Released { chunk, bytes });
            }
            // Nothing else would have it looked at just when that is over.
            Err(Kept::Promised) => self.rounds.grace_over(now, now + self.config.promise),
            Err(_) => {}
        }
    }

    pub(super) fn question(&mut self, now: Instant, from: NodeId, token: u64, question: Question) {
        let epoch = self.rings.epoch();
        let refusal = match question {
            Question::Compare(_) if !self.rings.has_place(&from) && self.rounds.awaits_return(now, from) => {
                Answer::Later
            }
            Question::Compare(compare) => self.rounds.compare(now, epoch, &from, &compare),
            Question::Held(Held { chunks }) => {
                if self.serving < MAX_SERVING && chunks.len() <= MAX_CHUNKS {
                    self.serving += 1;
                    self.act(Call::Look(token, chunks.clone()), |id| Action::Look { id, items: chunks });
                    return;
                }
                Answer::Holds(Vec::new())
            }
            Question::Pieces(chunks) if self.serving < MAX_SERVING => {
                self.serving += 1;
                return self.act(Call::Inspect(token), |id| Action::Inspect { id, chunks });
            }
            Question::Pieces(_) => Answer::Later,
            Question::Review(piece) => {
                self.review(now, piece);
                Answer::Noted
            }
            Question::Rebuild(shard) => {
                self.actions.push_back(Action::Rebuild { shard });
                Answer::Noted
            }
            Question::Vouch(vouch) => return self.promise(token, vec![vouch], false, Rings::is_owner),
            Question::VouchAll(vouches) => return self.promise(token, vouches, true, Rings::is_owner),
            Question::VouchAsStandIn(vouch) => {
                return self.promise(token, vec![vouch], false, Rings::may_stand_in);
            }
            Question::VouchAsHeir(vouch) => {
                return self.promise(token, vec![vouch], false, Rings::may_inherit);
            }
        };
        self.actions.push_back(Action::Answer { token, answer: refusal });
    }

    /// The store says what it has of what a peer asked about.
    pub(super) fn looked(&mut self, token: u64, items: &[Item], holds: Vec<Holds>) {
        self.serving -= 1;
        if holds.contains(&Holds::Lacks) {
            // It will be brought.
            self.rounds.progress();
        }
        let of = |(item, holds): (&Item, Holds)| match holds {
            Holds::Lacks if !self.rings.is_mine(&item.chunk) => Holds::NotMine,
            holds => holds,
        };
        let answer = Answer::Holds(items.iter().zip(holds).map(of).collect());
        self.actions.push_back(Action::Answer { token, answer });
    }

    /// Has the store promise to keep those of these copies that belong here.
    fn promise(
        &mut self,
        token: u64,
        vouches: Vec<Vouch>,
        many: bool,
        belongs: fn(&Rings, &ChunkId) -> bool,
    ) {
        let mine = |vouch: &Vouch| self.serving < MAX_SERVING && belongs(&self.rings, &vouch.chunk);
        let mine: Vec<bool> = vouches.iter().map(mine).collect();
        let own = vouches.into_iter().zip(&mine).filter(|(_, mine)| **mine).map(|(vouch, _)| vouch);
        let own: Vec<Vouch> = own.collect();
        let asker = Asker { token, mine, many };
        self.serving += 1;
        if own.is_empty() {
            return self.promised(asker, Vec::new());
        }
        self.act(Call::Promise(asker), |id| Action::Promise { id, vouches: own });
    }

    /// The store has promised to keep them, or not.
    pub(super) fn promised(&mut self, asker: Asker, given: Vec<bool>) {
        self.serving -= 1;
        let mut given = given.into_iter();
        let vouched: Vec<bool> =
            asker.mine.into_iter().map(|mine| mine && given.next() == Some(true)).collect();
        let answer = match asker.many {
            true => Answer::VouchedAll(vouched),
            false => Answer::Vouched(vouched == [true]),
        };
        self.actions.push_back(Action::Answer { token: asker.token, answer });
    }
}
