//! The cluster's record of an invitation, and the rules for spending it.
//!
//! Invariant: at most one machine is welcomed per invitation. A contact answers only after it has stored that machine's
//! [`Spent`] value in the [`Entry`], so that no other one can take its place.

use minicbor::{Decode, Encode};

use super::message::{Refusal, Request};
use crate::access::CallerId;
use crate::node_id::NodeId;
use crate::record::{Cbor, Record};
use crate::time::UnixMillis;

/// The most invitations that can be open at once.
pub const MAX_OPEN: usize = 64;

/// The claim of a revoked invitation. No machine has it.
const REVOKED: &str = "";

/// The claim of a used invitation that its machine may not repeat. It is no digest.
const CLOSED: &str = "closed";

/// An invitation as the cluster keeps it until it expires, under the digest of its secret.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Entry {
    /// The expiry time.
    #[n(0)]
    pub expires: UnixMillis,
    /// The caller that created the invitation, which is valid only as long as that caller's key.
    #[n(1)]
    pub made_by: CallerId,
    /// Set once a machine has used it.
    #[n(2)]
    pub spent: Option<Spent>,
}

impl Record for Entry {
    const PREFIX: &'static str = "invitations/";
    type Key = String;
}

impl Cbor for Entry {}

impl Entry {
    /// Whether a new machine can still use it.
    pub fn is_open(&self, now: UnixMillis) -> bool {
        self.spent.is_none() && now < self.expires
    }

    /// The machine that has used it.
    pub fn used_by(&self) -> Option<NodeId> {
        self.spent.as_ref().filter(|spent| spent.claim != REVOKED).map(|spent| spent.name)
    }

    /// The entry that gives the secrets to no machine, not even again to the one that used it at `used_at`.
    pub fn closed_by(self, node: NodeId, used_at: UnixMillis) -> Self {
        let Some(name) = self.used_by() else {
            return Self { spent: Some(Spent { claim: REVOKED.to_owned(), name: node }), ..self };
        };
        let spent = Some(Spent { claim: CLOSED.to_owned(), name });
        Self { spent, expires: self.expires.min(used_at), ..self }
    }

    /// The entry after the member `node` has revoked it; `None` if a machine has used it.
    pub fn revoked_by(self, node: NodeId) -> Option<Self> {
        let is_unused = self.spent.as_ref().is_none_or(|spent| spent.claim == REVOKED);
        is_unused.then(|| Self { spent: Some(Spent { claim: REVOKED.to_owned(), name: node }), ..self })
    }
}

/// The machine that used an invitation.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Spent {
    /// The digest of its claim.
    #[n(0)]
    pub claim: String,
    /// The node id that it was given.
    #[n(1)]
    pub name: NodeId,
}

/// Whether a node id is in use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NameUse {
    /// The id is unused.
    Free,
    /// It belongs to a machine that is about to join, or to a member of which nothing is known.
    Reserved,
    /// A member that is down has it.
    Dead,
    /// A running member has it.
    Running,
}

/// The refusal for a request whose invitation has no record.
pub fn without_entry(request: &Request, now: UnixMillis) -> Refusal {
    if now < request.expires { Refusal::Unknown } else { Refusal::Expired(request.expires) }
}

/// Decides a request. `entry` is the record of its secret, if there is one. Returns the entry to store, and the name
/// under which the machine is then welcomed.
///
/// A chosen name may be that of a member that is down, which the new machine then replaces. A host name never does that by
/// accident.
///
/// # Errors
/// The reason to give to the new machine.
pub fn decide(
    request: &Request,
    entry: Option<&Entry>,
    now: UnixMillis,
    name_use: impl Fn(&NodeId) -> NameUse,
) -> Result<(Entry, NodeId), Refusal> {
    let entry = entry.ok_or_else(|| without_entry(request, now))?;
    let claim = request.claim.digest();
    match &entry.spent {
        Some(spent) if spent.claim == REVOKED => return Err(Refusal::Unknown),
        Some(spent) if spent.claim != claim => return Err(Refusal::Used(spent.name)),
        _ if now >= entry.expires => return Err(Refusal::Expired(entry.expires)),
        Some(spent) => return Ok((entry.clone(), spent.name)),
        None => {}
    }
    let name = match (name_use(&request.name), request.is_chosen) {
        (NameUse::Free, _) | (NameUse::Reserved | NameUse::Dead, true) => request.name,
        (NameUse::Running, true) => return Err(Refusal::NameTaken(request.name)),
        (NameUse::Dead, false) if request.may_replace == Some(true) => {
            return Err(Refusal::NameOfDead(request.name));
        }
        (NameUse::Reserved | NameUse::Dead | NameUse::Running, false) => {
            let numbered =
                (2..=u16::MAX).filter_map(|number| format!("{:.57}-{number}", request.name).parse().ok());
            let mut free = numbered.filter(|name| name_use(name) == NameUse::Free);
            free.next().ok_or(Refusal::NameTaken(request.name))?
        }
    };
    Ok((Entry { spent: Some(Spent { claim, name }), ..entry.clone() }, name))
}

#[cfg(test)]
mod tests {
    use kepler_testkit::vectors;

    use super::*;
    use crate::identity::ClusterId;
    use crate::invitation::Secret;

    const EARLY: UnixMillis = UnixMillis(999);
    const END: UnixMillis = UnixMillis(1_000);
    const OPEN: Entry = Entry { expires: END, made_by: CallerId::Root, spent: None };

    fn id(text: &str) -> NodeId {
        text.parse().unwrap()
    }

    fn request(claim: u8, name: &str, is_chosen: bool) -> Request {
        let (cluster, secret, claim) = (ClusterId([1; 16]), Secret([2; 16]), Secret([claim; 16]));
        Request { cluster, secret, expires: END, claim, name: id(name), is_chosen, may_replace: None }
    }

    fn spent_by(request: &Request) -> Entry {
        match decide(request, Some(&OPEN), EARLY, |_| NameUse::Free) {
            Ok((entry, _)) => entry,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn only_the_machine_that_spent_it_may_ask_again() {
        let (first, second) = (request(1, "pi", false), request(2, "pi", false));
        let spent = spent_by(&first);
        assert!(OPEN.is_open(EARLY) && !spent.is_open(EARLY) && !OPEN.is_open(END));
        let again = |request, now| decide(request, Some(&spent), now, |_| NameUse::Running);
        assert_eq!(again(&first, EARLY), Ok((spent.clone(), id("pi"))));
        assert_eq!(again(&second, EARLY), Err(Refusal::Used(id("pi"))));
        assert_eq!(again(&first, END), Err(Refusal::Expired(END)));
    }

    #[test]
    fn a_revoked_invitation_admits_no_machine() {
        let (request, revoked) = (request(1, "pi", false), OPEN.revoked_by(id("nas")).unwrap());
        assert!(!revoked.is_open(EARLY));
        assert_eq!(decide(&request, Some(&revoked), EARLY, |_| NameUse::Free), Err(Refusal::Unknown));
        assert_eq!(spent_by(&request).revoked_by(id("nas")), None);
    }

    #[test]
    fn a_closed_invitation_refuses_its_own_machine_and_still_names_it() {
        let request = request(1, "pi", false);
        let closed = spent_by(&request).closed_by(id("nas"), END);
        assert_eq!(decide(&request, Some(&closed), EARLY, |_| NameUse::Free), Err(Refusal::Used(id("pi"))));
        assert_eq!(closed.used_by(), Some(id("pi")));
        assert_eq!(OPEN.closed_by(id("nas"), END).used_by(), None);
    }

    #[test]
    fn the_record_decides_expiry_and_the_string_only_explains_it() {
        let honest = request(1, "pi", false);
        let edited = Request { expires: UnixMillis(u64::MAX), ..honest.clone() };
        let free = |_: &NodeId| NameUse::Free;
        assert_eq!(decide(&edited, Some(&OPEN), END, free), Err(Refusal::Expired(END)));
        assert_eq!(decide(&honest, None, END, free), Err(Refusal::Expired(END)));
        assert_eq!(decide(&honest, None, EARLY, free), Err(Refusal::Unknown));
    }

    #[test]
    fn a_host_name_never_takes_the_place_of_a_member() {
        let long = "x".repeat(63);
        let name_use = |name: &NodeId| match name.as_str() {
            "off" => NameUse::Dead,
            "pi-2" => NameUse::Reserved,
            name if name == "pi" || name == long => NameUse::Running,
            _ => NameUse::Free,
        };
        let given = |name: &str, is_chosen| {
            decide(&request(1, name, is_chosen), Some(&OPEN), EARLY, name_use)
                .map(|(_, name)| name.to_string())
        };
        assert_eq!(given("pi", false).unwrap(), "pi-3");
        assert_eq!(given("off", false).unwrap(), "off-2");
        assert_eq!(given(&long, false).unwrap(), format!("{}-2", &long[..57]));
        assert_eq!(given("off", true).unwrap(), "off");
        let asking = Request { may_replace: Some(true), ..request(1, "off", false) };
        assert_eq!(decide(&asking, Some(&OPEN), EARLY, name_use), Err(Refusal::NameOfDead(id("off"))));
        assert_eq!(given("pi", true), Err(Refusal::NameTaken(id("pi"))));
    }

    #[test]
    fn entries_are_as_recorded() {
        let examples = [OPEN, spent_by(&request(1, "pi", false))];
        let (write, read) = (kepler_testkit::fuzz::encode, |bytes: &[u8]| minicbor::decode(bytes).ok());
        vectors::hold(vectors::MESSAGES, "invitation.ledger", &examples, |_| "Entry".into(), write, read);
    }
}
