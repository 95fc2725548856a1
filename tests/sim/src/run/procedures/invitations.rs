//! Machines that present one invitation, and devices that present one sign-in code, through several nodes.

use std::collections::BTreeMap;
use std::time::Duration;

use kepler_catalog::command::Precondition;
use kepler_records::invitation::{revoke, spend};
use kepler_records::keys::{bind_link, spend_sign_in};
use kepler_records::procedure::{Call, Reply};
use kepler_types::access::{CallerId, Key, KeyId, KeyKind};
use kepler_types::identity::ClusterId;
use kepler_types::invitation::Secret;
use kepler_types::invitation::ledger::{Entry, NameUse};
use kepler_types::invitation::message::Request;
use kepler_types::key_records::SignIn;
use kepler_types::record::{self, StoredRecord};
use kepler_types::time::UnixMillis;
use kepler_types::version::{Version, head};

use super::Host;
use crate::client::name_of;
use crate::invariants::Invariant;
use crate::process::Process;
use crate::run::Run;

const NEVER: UnixMillis = UnixMillis(u64::MAX);

/// Two clients race, and the others come later.
const WITHIN_SECS: [u64; 6] = [0, 0, 8, 16, 24, 32];

/// The client that has used up each secret: a machine, a device or a file by its number, or `None` for a revocation.
#[derive(Default)]
pub(super) struct Observed(BTreeMap<String, Option<u8>>);

impl<P: Process> Run<P> {
    pub(super) fn start_invitation_clients(&mut self) {
        self.repeat(Duration::from_secs(1), Self::invite);
        self.repeat(Duration::from_secs(4), Self::offer_sign_in);
        self.repeat(Duration::from_secs(4), Self::share);
    }

    fn invite(&mut self) {
        let secret = Secret(self.procedures.random.u128(..).to_be_bytes());
        let entry = Entry { expires: NEVER, made_by: CallerId::Root, spent: None };
        let create = Call::put(&secret.digest(), &entry, Precondition::None).expect("it is small");
        self.on_any_node(Duration::ZERO, move |run, host| {
            run.perform(host, create, move |run, created| {
                for secs in WITHIN_SECS.into_iter().filter(|_| created.is_ok()) {
                    run.on_any_node(Duration::from_secs(secs), move |run, host| run.present(host, secret));
                }
            });
        });
    }

    /// One of two machines asks to join, perhaps again, or an admin revokes the invitation.
    fn present(&mut self, host: Host, secret: Secret) {
        let (digest, node) = (secret.digest(), self.world.nodes[host.place].id);
        if self.procedures.random.u8(..10) == 0 {
            return self.drive(host, revoke(digest.clone(), node), move |run, was_open| {
                if let Ok(true) = was_open {
                    run.used_up(Invariant::InvitationAdmitsOne, digest, None);
                }
            });
        }
        let machine = self.procedures.random.u8(..2);
        let (cluster, claim) = (ClusterId([0; 16]), Secret([machine; 16]));
        let request = Request {
            cluster,
            secret,
            expires: NEVER,
            claim,
            name: node,
            is_chosen: false,
            may_replace: None,
        };
        self.drive(host, spend(request, UnixMillis(0), |_| NameUse::Free), move |run, answer| {
            if let Ok(Ok(_)) = answer {
                run.used_up(Invariant::InvitationAdmitsOne, digest, Some(machine));
            }
        });
    }

    fn new_key(&mut self, kind: KeyKind) -> Key {
        Key {
            id: KeyId::new(kind, std::array::from_fn(|_| self.procedures.random.u8(..))),
            name: String::new(),
            grants: Vec::new(),
            created_at: UnixMillis(0),
            expires: None,
            made_by: CallerId::Root,
            password: None,
            targets: None,
            owner: None,
        }
    }

    /// Several nodes bind one link, each to another file under its name.
    fn share(&mut self) {
        let link = self.new_key(KeyKind::Link);
        let create = Call::put(&link.id, &link, Precondition::None).expect("it is small");
        self.on_any_node(Duration::ZERO, move |run, host| {
            run.perform(host, create, move |run, created| {
                for (file, secs) in (0_u8..).zip(WITHIN_SECS).filter(|_| created.is_ok()) {
                    let id = link.id.clone();
                    run.on_any_node(Duration::from_secs(secs), move |run, host| run.bind(host, id, file));
                }
            });
        });
    }

    fn bind(&mut self, host: Host, id: KeyId, file: u8) {
        let targets = [(name_of(0), file.to_string())].into();
        self.drive(host, bind_link(id.clone(), targets), move |run, bound| {
            let name = record::name_of::<Key>(&id).expect("an id makes a name");
            if bound.is_ok() {
                run.perform(host, Call::Read(name), |run, read| {
                    let Ok(Reply::Versions(survivors)) = read else { return };
                    head(&survivors).into_iter().for_each(|link| run.note_binding(link));
                });
            }
        });
    }

    fn note_binding(&mut self, link: &Version) {
        let StoredRecord { key, value, .. } =
            StoredRecord::<Key>::decode(&self.described(link), Vec::new()).expect("a link");
        let file = value.targets.and_then(|targets| targets.values().next()?.parse().ok());
        self.used_up(Invariant::LinkKeepsItsFile, key.to_string(), file);
    }

    /// Checks the records that exist in the end.
    pub(super) fn judge_links(&mut self, records: &[Version]) {
        let links = self.procedures.invitations.0.keys().filter_map(|id| id.parse::<KeyId>().ok());
        for id in links.filter(|id| id.kind() == KeyKind::Link).collect::<Vec<_>>() {
            let name = record::name_of::<Key>(&id).expect("an id makes a name");
            head(records.iter().filter(|link| link.name == name))
                .into_iter()
                .for_each(|link| self.note_binding(link));
        }
    }

    fn offer_sign_in(&mut self) {
        let key = self.new_key(KeyKind::Key);
        let id = key.id.clone();
        let value = SignIn { key, expires: NEVER };
        let create = Call::put(&id, &value, Precondition::None).expect("it is small");
        self.on_any_node(Duration::ZERO, move |run, host| {
            run.perform(host, create, move |run, created| {
                let Ok(Reply::Stored(version)) = created else { return };
                let code = StoredRecord { key: id, value, version, written_at: UnixMillis(0) };
                for (device, secs) in (0..).zip(WITHIN_SECS) {
                    let code = code.clone();
                    run.on_any_node(Duration::from_secs(secs), move |run, host| {
                        run.sign_in(host, code, device)
                    });
                }
            });
        });
    }

    fn sign_in(&mut self, host: Host, code: StoredRecord<SignIn>, device: u8) {
        let id = code.key.to_string();
        self.drive(host, spend_sign_in(code), move |run, has_key| {
            if let Ok(true) = has_key {
                run.used_up(Invariant::CodeGivesOneKey, id, Some(device));
            }
        });
    }

    fn used_up(&mut self, invariant: Invariant, secret: String, by: Option<u8>) {
        self.procedures.succeeded += 1;
        let first = *self.procedures.invitations.0.entry(secret.clone()).or_insert(by);
        if first != by {
            self.violated(invariant, format!("{secret} was used up by {first:?} and by {by:?}"));
        }
    }
}
