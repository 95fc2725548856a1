//! How well a member that answers gossip can work, and what that means for a request to it.
//!
//! Fitness decides who is asked and awaited. It never changes a quorum, the ring, eviction or removal. Deletions, receipts and
//! conversion ignore it, and await every member that gossips.
//! That makes a skipped reference safe.

use std::time::Duration;

use minicbor::{Decode, Decoder, Encode, Encoder, decode, encode};

pub use crate::answer_times::AnswerTime;
use crate::link::Link;
use crate::time::Instant;

/// A member's verdict on itself, with its number on the wire.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Fitness {
    #[default]
    Fit = 0,
    /// Its commits take many times longer than those of its peers.
    SlowDisk = 1,
    /// All its links are many times slower than those of its peers.
    SlowLinks = 2,
    /// The disk of its database does not finish commits.
    HungDisk = 3,
    /// A majority gossips, but does not answer on the transfer connections.
    CutOff = 4,
}

/// A [`Fitness`] without its cause. A greater grade is worse.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Grade {
    Fit,
    /// It works, but others work better.
    Slow,
    /// It cannot serve a write.
    Unfit,
}

impl Fitness {
    const ALL: [Self; 5] = [Self::Fit, Self::SlowDisk, Self::SlowLinks, Self::HungDisk, Self::CutOff];

    pub const fn grade(self) -> Grade {
        match self {
            Self::Fit => Grade::Fit,
            Self::SlowDisk | Self::SlowLinks => Grade::Slow,
            Self::HungDisk | Self::CutOff => Grade::Unfit,
        }
    }

    pub const fn is_fit(&self) -> bool {
        matches!(self, Self::Fit)
    }

    pub const fn blames_disk(self) -> bool {
        matches!(self, Self::SlowDisk | Self::HungDisk)
    }

    pub const fn is_unfit(self) -> bool {
        matches!(self.grade(), Grade::Unfit)
    }
}

impl<C> Encode<C> for Fitness {
    fn encode<W: encode::Write>(&self, e: &mut Encoder<W>, _: &mut C) -> Result<(), encode::Error<W::Error>> {
        e.u8(*self as u8)?.ok()
    }
}

/// A cause of a later release reads as fit, so that its statement stays valid. Its peers can still find that member late.
impl<C> Decode<'_, C> for Fitness {
    fn decode(d: &mut Decoder<'_>, _: &mut C) -> Result<Self, decode::Error> {
        let number = d.u8()?;
        Ok(Self::ALL.into_iter().find(|fitness| *fitness as u8 == number).unwrap_or_default())
    }
}

/// The figures by which members compare themselves. Each is `None` until it is measured.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Speed {
    /// How long a commit usually takes.
    pub commit: Option<Duration>,
    /// The throughput of the member's fastest link.
    pub bytes_per_second: Option<u64>,
}

impl AnswerTime {
    /// Of the requests that need no disk.
    pub fn of_round_trips(link: &Link, now: Instant) -> Option<Self> {
        link.round_trips.figures(now, link.round_trip()?)
    }

    /// Of the small copies that the peer has stored.
    pub fn of_small_copies(link: &Link, now: Instant) -> Option<Self> {
        link.small_copies.figures(now, link.usual_small_copy?)
    }
}

/// What a request can expect of a peer. Copies, shards, references, names and listings all go by this.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Responsiveness {
    /// It is asked and awaited.
    Prompt,
    /// It is much slower than the quickest majority, so reads prefer the others. It may not fall behind, so writes await it.
    Slower,
    /// It is much slower than the quickest majority, and is awaited only if it is needed.
    SlowerAndLagging,
    /// It says that it is slow, or it is regularly late. It is awaited only if it is needed.
    Lagging,
    /// It says that it is unfit. It gets a client's chunks only if it is needed.
    Unfit,
    /// It gossips, but has answered no ping for a while. A request does not count on it.
    Unreached,
}

impl Responsiveness {
    /// Combines what a peer says of itself with what this node has measured.
    pub fn of(fitness: Fitness, link: &Link, now: Instant) -> Self {
        if link.is_unreached() {
            Self::Unreached
        } else if fitness.is_unfit() {
            Self::Unfit
        } else if !fitness.is_fit() || link.is_lagging(now) {
            Self::Lagging
        } else if link.is_slower_and_lagging() {
            Self::SlowerAndLagging
        } else if link.is_slower() {
            Self::Slower
        } else {
            Self::Prompt
        }
    }

    /// Whether a write that has its majority still waits for the peer.
    pub const fn is_awaited(self) -> bool {
        matches!(self, Self::Prompt | Self::Slower)
    }
}

/// How long a client's request waits for the members that it needs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Patience {
    #[default]
    Usual,
    /// A majority needs a member whose disk is slow.
    Extended,
}

impl Patience {
    /// With this factor a write's timeout stays below the minute after which clients and proxies give up.
    const EXTENSION: u32 = 6;

    /// The timeout that applies in place of the `usual` one.
    pub const fn timeout(self, usual: Duration) -> Duration {
        match self {
            Self::Usual => usual,
            Self::Extended => usual.saturating_mul(Self::EXTENSION),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_fitness_survives_encoding_and_a_later_one_reads_as_fit() {
        for fitness in Fitness::ALL {
            assert_eq!(minicbor::decode::<Fitness>(&minicbor::to_vec(fitness).unwrap()).unwrap(), fitness);
        }
        assert_eq!(minicbor::decode::<Fitness>(&[23]).unwrap(), Fitness::Fit);
    }
}
