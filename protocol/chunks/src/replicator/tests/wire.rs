//! Questions and answers on the wire.

use kepler_testkit::vectors;
use kepler_testkit::vectors::MESSAGES;
use kepler_types::chunk::{ChunkId, Codec};
use kepler_types::shard::Scheme;
use kepler_types::version::{Dot, Origin};
use kepler_types::wire::Message;

use crate::coding::stripe::HeldPiece;
use crate::replicator::holding::{Fingerprint, MAX_DEPTH, Prefix};
use crate::replicator::message::{
    Answer, Compare, HeldQuestion, Holds, Item, Question, Range, StripeReport, Vouch,
};
use crate::replicator::rules::PROMISE;

#[test]
fn questions_and_answers_are_written_and_read_as_recorded() {
    let chunk = ChunkId::of(Codec::Raw, b"a");
    let dot = Dot { origin: Origin { node: "eu.a".parse().unwrap(), generation: 7 }, sequence: 3 };
    let prefix = Prefix::of(u64::MAX, MAX_DEPTH);
    let shard = Scheme::FourPlusTwo.shard(5);
    let questions = [
        Question::Compare(Compare { ranges: vec![Range { prefix, fingerprint: Fingerprint::default() }] }),
        Question::Held(HeldQuestion { chunks: vec![Item { chunk, references: u64::MAX }] }),
        Question::Vouch(Vouch::new(chunk, vec![dot], PROMISE)),
        Question::VouchAll(vec![Vouch::new(chunk, vec![dot], PROMISE), Vouch::new(chunk, vec![], PROMISE)]),
        Question::Pieces(vec![chunk]),
        Question::Review(chunk.piece(shard)),
        Question::Rebuild(chunk.piece(shard)),
        Question::VouchAsStandIn(Vouch::new(chunk.piece(shard), vec![dot], PROMISE)),
        Question::VouchAsHeir(Vouch::new(chunk.piece(shard), vec![dot], PROMISE)),
    ];
    let (kind, read) = (|q: &Question| format!("{q:?}"), |bytes: &[u8]| Question::from_bytes(bytes).ok());
    vectors::hold(MESSAGES, "replicator.question", &questions, kind, Question::to_bytes, read);
    let answers = [
        Answer::Differ(vec![Prefix::ROOT, prefix]),
        Answer::Later,
        Answer::Holds(vec![Holds::Same, Holds::Other, Holds::Lacks, Holds::NotMine]),
        Answer::Vouched(true),
        Answer::VouchedAll(vec![true, false]),
        Answer::Pieces(StripeReport {
            pieces: vec![
                vec![
                    HeldPiece { shard: None, references: 0, kept: false },
                    HeldPiece { shard, references: 7, kept: true },
                ],
                vec![],
            ],
            is_full: true,
            awaits_disk: None,
        }),
        Answer::Noted,
    ];
    let (kind, read) = (|a: &Answer| format!("{a:?}"), |bytes: &[u8]| Answer::from_bytes(bytes).ok());
    vectors::hold(MESSAGES, "replicator.answer", &answers, kind, Answer::to_bytes, read);
}
