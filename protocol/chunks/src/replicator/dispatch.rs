//! Passes the result of each action to the subject that started it, and serves the requests of peers.
//!
//! At most [`MAX_SERVING`] requests wait for the store. Further ones get an empty reply or a refusal, on which the peer cannot act.

use std::time::Duration;

use kepler_types::chunk::ChunkId;
use kepler_types::node_id::NodeId;
use kepler_types::time::Instant;

use super::Replicator;
use super::calls::{Call, PromiseRequest};
use super::interface::action::{Action, ActionId, ActionOutcome};
use super::interface::message::{Answer, HeldQuestion, Holds, Item, MAX_CHUNKS, Question, Vouch};
use super::placement::rings::Rings;

/// The maximum number of peer requests that wait for the store.
pub(crate) const MAX_SERVING: usize = 1024;

/// A node that is still blank after this long probably has no room. Its rounds then back off, since each makes its peers count.
const FIRST_CHUNK_WITHIN: Duration = Duration::from_secs(120);

/// A peer's state of each of the `asked` chunks; `None` unless the reply has exactly one entry for each.
fn holds_in_reply(answer: Option<Answer>, asked: usize) -> Option<Vec<Holds>> {
    match answer {
        Some(Answer::Holds(holds)) if holds.len() == asked => Some(holds),
        _ => None,
    }
}

impl Replicator {
    /// Handles a peer's reply; `None` means that the request failed.
    pub(crate) fn handle_answer(&mut self, now: Instant, id: ActionId, answer: Option<Answer>) {
        let Some(call) = self.calls.under_way.remove(&id) else { return };
        match call {
            Call::Compare(peer) => {
                if self.rounds.answered(now, self.rings.epoch(), peer, answer) {
                    self.begin_pass();
                }
            }
            Call::Presence(node) => {
                if answer.is_some() {
                    self.rings.handle_presence(now, &node);
                }
            }
            Call::Survey(asked) => {
                self.handle_survey(now, &asked, holds_in_reply(answer, asked.places.len()))
            }
            Call::FormerOwner(asked) => self.handle_former_owner(now, &asked, answer),
            Call::Check(chunks, to) => {
                let holds = holds_in_reply(answer, chunks.len());
                if let Some(step) = self.repair_queue.checked(now, chunks, to, holds) {
                    self.start_step(step);
                }
            }
            Call::Vouch(batch, chunks, owner) => self.handle_promises(batch, &chunks, owner, answer),
            Call::OwnerReferences(asked) => {
                self.handle_owner_references(&asked, holds_in_reply(answer, asked.len()))
            }
            Call::Pieces(asked) => {
                let pieces = if let Some(Answer::Pieces(pieces)) = answer { Some(pieces) } else { None };
                self.handle_pieces(now, &asked, pieces);
            }
            Call::Job(job) => self.handle_job_promise(now, job, answer == Some(Answer::Vouched(true))),
            Call::Review => {}
            // The id is not that of a request, which is a bug in the executor. Keep waiting for the real result.
            other => drop(self.calls.under_way.insert(id, other)),
        }
    }

    /// Handles the result of a local action.
    pub(crate) fn handle_done(&mut self, now: Instant, id: ActionId, done: ActionOutcome) {
        let Some(call) = self.calls.under_way.remove(&id) else { return };
        match (call, done) {
            (Call::Sum, ActionOutcome::Summed(sums)) => self.handle_sums(now, sums),
            (Call::Page, ActionOutcome::Page(page)) => self.handle_page(now, page),
            (Call::LeftOut, ActionOutcome::Page(page)) => self.survey_overflow(now, page),
            (Call::Resumed(list), ActionOutcome::Page(page)) => self.refill_queue(now, list, page),
            (Call::Look(token, items), ActionOutcome::Looked(holds)) => {
                self.reply_with_holdings(now, token, &items, holds)
            }
            (Call::Promise(asker), ActionOutcome::Promised(given)) => self.reply_with_promises(asker, given),
            (Call::References(batch, chunks), ActionOutcome::References(references)) => {
                self.ask_for_promises(now, batch, chunks, references);
            }
            (Call::Send(chunk, to), ActionOutcome::Sent(sent)) => self.handle_sent(now, chunk, to, sent),
            (Call::Fetch(chunk), ActionOutcome::Fetched(size)) => {
                self.fetches.fetched(now, chunk, size.is_some())
            }
            (Call::Fetch(chunk), ActionOutcome::NoRoom) => self.fetches.postpone(now, chunk),
            (Call::Fetch(chunk), ActionOutcome::NotNeeded { in_doubt }) => {
                self.fetches.not_needed(now, chunk);
                if in_doubt {
                    self.doubts.suspect(now, self.config.inventory_interval);
                }
            }
            (Call::Release(chunk), ActionOutcome::Released(result)) => {
                self.handle_released(now, chunk, result)
            }
            (Call::Collect(decided), ActionOutcome::Collected { chunks, bytes }) => {
                self.handle_collected(&decided, chunks, bytes);
            }
            (Call::Pieces(asked), ActionOutcome::Inspected(pieces)) => {
                self.handle_pieces(now, &asked, pieces)
            }
            (Call::Inspect(token), ActionOutcome::Inspected(pieces)) => {
                self.serving -= 1;
                self.actions.push_back(Action::Answer {
                    token,
                    answer: pieces.map_or(Answer::Later, Answer::Pieces),
                });
            }
            (Call::Job(job), ActionOutcome::Mended(sent)) => self.handle_job_sent(now, job, &sent),
            (Call::Job(job), ActionOutcome::References(mut dots)) => {
                self.handle_job_dots(now, job, dots.pop().flatten())
            }
            (Call::Job(job), ActionOutcome::Promised(given)) => {
                self.handle_job_promise(now, job, given == [true])
            }
            (Call::Job(job), ActionOutcome::Released(result)) => self.handle_job_release(now, job, result),
            (Call::Refer, ActionOutcome::Referred(is_complete)) => {
                self.handle_reference_walk(now, is_complete)
            }
            // The next pass finds any chunks that are still in doubt.
            (Call::Recount, ActionOutcome::Recounted) => self.recounting = false,
            (Call::Search, ActionOutcome::Searched(report)) => self.search.ended(now, report),
            (Call::Recheck, ActionOutcome::Rechecked(step)) => self.handle_rechecked(now, &step),
            (Call::Scrub, ActionOutcome::Scrubbed(step)) => {
                let over = self.scrub.stepped(now, &step);
                for chunk in step.bad {
                    self.handle_lost(now, chunk);
                }
                self.events.extend(over);
            }
            // The result does not match the action, which is a bug in the executor. Keep waiting for the real result.
            (call, _) => drop(self.calls.under_way.insert(id, call)),
        }
    }

    pub(crate) fn handle_question(&mut self, now: Instant, from: NodeId, token: u64, question: Question) {
        let epoch = self.rings.epoch();
        let answer = match question {
            Question::Compare(_) if !self.rings.has_place(&from) && self.rounds.awaits_return(now, from) => {
                Answer::Later
            }
            Question::Compare(compare) => self.rounds.compare(now, epoch, &from, &compare),
            Question::Held(HeldQuestion { chunks }) => {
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
        self.actions.push_back(Action::Answer { token, answer });
    }

    /// Replies to a peer's inventory query with the result of the store's lookup.
    pub(crate) fn reply_with_holdings(
        &mut self,
        now: Instant,
        token: u64,
        items: &[Item],
        holds: Vec<Holds>,
    ) {
        self.serving -= 1;
        let is_overdue = self.rounds.incomplete.is_some_and(|since| now.since(since) >= FIRST_CHUNK_WITHIN);
        let stays_blank = self.pass.counted.kept == 0 && is_overdue;
        if holds.contains(&Holds::Lacks) && !stays_blank {
            // The peer will send the missing chunks.
            self.rounds.progress();
            self.rounds.expects_chunks = true;
        }
        let of = |(item, holds): (&Item, Holds)| match holds {
            Holds::Lacks if !self.rings.is_mine(&item.chunk) => Holds::NotMine,
            holds => holds,
        };
        let answer = Answer::Holds(items.iter().zip(holds).map(of).collect());
        self.actions.push_back(Action::Answer { token, answer });
    }

    /// Asks the store to record promises for the chunks that `belongs` accepts, and refuses the others.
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
        let asker = PromiseRequest { token, mine, many };
        self.serving += 1;
        if own.is_empty() {
            return self.reply_with_promises(asker, Vec::new());
        }
        self.act(Call::Promise(asker), |id| Action::Promise { id, vouches: own });
    }

    /// Replies to a request for promises. `given` has the store's result for each accepted chunk.
    pub(crate) fn reply_with_promises(&mut self, asker: PromiseRequest, given: Vec<bool>) {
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
