//! The request to give back the room of writes that no file will come of.
//!
//! It shares `/kepler/operations/1` with [`kepler_api::wire`], and so uses another index.

use std::collections::BTreeSet;

use kepler_types::version::Dot;
use minicbor::{Decode, Encode};

/// A request to a member that may hold pieces of a write.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub enum RoomRequest {
    /// [Discard](crate::replicator::rules::discard) the pieces of a refused write, or of the parts of an aborted upload. The
    /// answer is the number of freed bytes.
    #[n(60)]
    Discard(#[n(0)] BTreeSet<Dot>),
}

#[cfg(test)]
mod tests {
    use kepler_api::wire::Question;
    use kepler_testkit::vectors::{self, MESSAGES};

    use super::*;
    use crate::disks::message::DiskQuestion;

    #[test]
    fn the_request_keeps_its_bytes_and_is_not_taken_for_another() {
        let requests = [RoomRequest::Discard(["a.0000000000000001.1".parse().unwrap()].into())];
        let write = |request: &RoomRequest| minicbor::to_vec(request).unwrap();
        let kind = |request: &RoomRequest| format!("{request:?}");
        vectors::hold(MESSAGES, "room.request", &requests, kind, write, |bytes| minicbor::decode(bytes).ok());
        assert!(minicbor::decode::<Question>(&write(&requests[0])).is_err());
        assert!(minicbor::decode::<DiskQuestion>(&write(&requests[0])).is_err());
    }
}
