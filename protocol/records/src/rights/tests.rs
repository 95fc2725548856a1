//! Every credential of a small world, in every state of that world.

use kepler_types::access::{RANDOM, Right, User};
use kepler_types::planted::Bugs;

use super::*;
use crate::history::as_of::tests::version;
use crate::sharing::{Participant, SharedFolder};

const RIGHTS: [Right; 6] = [Right::Read, Right::Write, Right::Admin, Right::Add, Right::Get, Right::Share];

/// Anna's home is `home/`. She is a member of `new/`, which was called `old/`, and of a later `old/`.
const NAMES: [&str; 6] = ["home/a", "home/b", "home/private", "new/a", "old/a", "other"];

const MADE_AT: UnixMillis = UnixMillis(5);
const RENAMED_AT: UnixMillis = UnixMillis(10);
const EXPIRES_AT: UnixMillis = UnixMillis(30);

/// What a world can have. A world is a set of these, as bits.
#[derive(Clone, Copy, Debug)]
enum Part {
    User,
    SignedIn,
    Admin,
    SharesHome,
    Home,
    FileA,
    FileB,
    ReadsRenamed,
    SharesRenamed,
    ReadsLater,
    Creator,
    TimeLeft,
}

const PARTS: u32 = Part::TimeLeft as u32 + 1;

#[derive(Clone, Copy)]
struct World(u32);

impl World {
    const FULL: Self = Self((1 << PARTS) - 1);

    const fn has(self, part: Part) -> bool {
        self.0 & 1 << part as u32 != 0
    }

    const fn without(self, part: Part) -> Self {
        Self(self.0 & !(1 << part as u32))
    }

    fn person(self) -> Person {
        let user = User {
            name: "anna".parse().unwrap(),
            id: user_id(),
            home: name("home/"),
            shares_home: self.has(Part::SharesHome),
            grants: Vec::from_iter(self.has(Part::Admin).then(|| grant(Right::Admin, ""))),
            created_at: UnixMillis(0),
            password: None,
            welcome: None,
            is_removed: !self.has(Part::User),
            epoch: u64::from(!self.has(Part::SignedIn)),
            kept: None,
        };
        let folder = |number, text, member| {
            let mut folder = SharedFolder::new(name(text), version(number, "").dot);
            folder.members.insert(user_id(), member);
            folder
        };
        let member = |parts: &[(Part, Right)]| Participant {
            rights: parts.iter().filter(|(part, _)| self.has(*part)).map(|(_, right)| *right).collect(),
            ..Participant::default()
        };
        let mut home = folder(1, "home/", Participant { is_home: true, ..Participant::default() });
        home.latest.until = (!self.has(Part::Home)).then_some(RENAMED_AT);
        let mut renamed = folder(
            2,
            "old/",
            member(&[(Part::ReadsRenamed, Right::Read), (Part::SharesRenamed, Right::Share)]),
        );
        renamed.rebind(name("new/"), version(3, "").dot, RENAMED_AT);
        let later = folder(4, "old/", member(&[(Part::ReadsLater, Right::Read)]));
        Person::new(user, &[home, renamed, later])
    }

    fn facts(self) -> Facts {
        let mut identities = shared(&["new/"]);
        for (part, text) in [(Part::Home, "home/"), (Part::FileA, "home/a"), (Part::FileB, "home/b")] {
            identities.extend(self.has(part).then(|| shared(&[text])).into_iter().flatten());
        }
        // A name that has lost its file is missing, or has another file.
        identities.entry(name("home/b")).or_insert_with(|| "another file".to_owned());
        Facts {
            now: if self.has(Part::TimeLeft) { UnixMillis(20) } else { EXPIRES_AT },
            creators: Vec::from_iter(self.has(Part::Creator).then(creator)),
            person: Some(Arc::new(self.person())),
            identities,
        }
    }
}

fn name(text: &str) -> Name {
    text.parse().unwrap()
}

fn grant(right: Right, on: &str) -> Grant {
    Grant { right, on: on.to_owned() }
}

/// These names with the identities that links were made with.
fn shared(names: &[&str]) -> Identities {
    names.iter().map(|text| (name(text), format!("first {text}"))).collect()
}

fn user_id() -> KeyId {
    KeyId::new(KeyKind::Key, [1; RANDOM])
}

fn creator() -> Key {
    Key { id: KeyId::new(KeyKind::Key, [2; RANDOM]), expires: None, ..key(KeyKind::Key, &[]) }
}

/// A key that a device of Anna has made.
fn key(kind: KeyKind, grants: &[Grant]) -> Key {
    let targets =
        grants.iter().map(|grant| grant.on.as_str()).filter(|on| !on.is_empty()).collect::<Vec<_>>();
    Key {
        id: KeyId::new(kind, [3; RANDOM]),
        name: String::new(),
        grants: grants.to_vec(),
        created_at: MADE_AT,
        expires: Some(EXPIRES_AT),
        made_by: CallerId::Key(user_id()),
        password: None,
        targets: (kind == KeyKind::Link).then(|| shared(&targets)),
        owner: Some(Owner { name: "anna".parse().unwrap(), id: user_id(), is_device: false, epoch: 0 }),
    }
}

fn device() -> Key {
    let mut key = key(KeyKind::Key, &[]);
    key.owner = key.owner.map(|owner| Owner { is_device: true, ..owner });
    key
}

fn selection(items: &[&str]) -> Credential {
    let link = key(KeyKind::Link, &[LinkSelection::placeholder("home/".to_owned())]);
    Credential::new(link, Some(LinkSelection(shared(items))))
}

/// Each credential with the most that it was meant to give.
fn credentials() -> Vec<(Credential, Vec<Grant>)> {
    use Right::{Add, Admin, Read, Share, Write};
    let listed = |kind, grants: &[Grant]| (Credential::new(key(kind, grants), None), grants.to_vec());
    let files = |on| vec![grant(Read, on), grant(Write, on)];
    let mut all = vec![
        (Credential::new(device(), None), vec![grant(Admin, "")]),
        (Credential::temporary(device()), vec![grant(Read, "")]),
        (listed(KeyKind::Key, &[]).0, files("")),
        listed(KeyKind::Key, &[grant(Write, "home/"), grant(Share, "new/")]),
        listed(KeyKind::Key, &[grant(Admin, "")]),
        (listed(KeyKind::Key, &[grant(Read, "old/")]).0, vec![grant(Read, "new/")]),
        listed(KeyKind::Link, &[]),
        listed(KeyKind::Link, &[grant(Read, "home/b")]),
        listed(KeyKind::Link, &[grant(Add, "home/"), grant(Read, "new/")]),
        (listed(KeyKind::Link, &[grant(Admin, "")]).0, files("")),
        (listed(KeyKind::Link, &[grant(Share, "home/")]).0, Vec::new()),
        (selection(&[]), Vec::new()),
        (selection(&["home/a"]), vec![grant(Read, "home/a")]),
        (selection(&["home/a", "home/b"]), vec![grant(Read, "home/a"), grant(Read, "home/b")]),
        listed(KeyKind::Public, &[]),
        listed(KeyKind::Public, &[grant(Read, "home/")]),
    ];
    for (credential, most) in all.clone() {
        let items = credential.items().cloned().map(LinkSelection);
        let by_key = Key { made_by: CallerId::Key(creator().id), ..credential.key.clone() };
        let by_token = Key { made_by: CallerId::Root, owner: None, ..credential.key.clone() };
        // Only a user's key follows folders, or has permissions that it does not list.
        let without_user =
            if by_token.id.kind() == KeyKind::Key { by_token.grants.clone() } else { most.clone() };
        all.push((Credential::new(by_token, items.clone()), without_user));
        all.push((Credential { key: by_key, ..credential }, most));
    }
    all
}

/// One bit for each right on each name.
fn reach(grants: &[Grant], names: &[Name]) -> u64 {
    let caller = Caller { id: CallerId::Anyone, grants: grants.to_vec(), knows_cluster: false };
    let probes = names.iter().flat_map(|name| RIGHTS.map(|right| (right, name)));
    probes.fold(0, |bits, (right, name)| bits << 1 | u64::from(caller.holds(&grant(right, name.as_str()))))
}

/// The first violation of an invariant.
fn search() -> Result<(), String> {
    let names = NAMES.map(name);
    let worlds: Vec<Facts> = (0..=World::FULL.0).map(|bits| World(bits).facts()).collect();
    let users: Vec<u64> =
        worlds.iter().map(|facts| reach(&facts.person.as_ref().unwrap().caller().grants, &names)).collect();
    for (credential, most) in credentials() {
        let most = reach(&most, &names);
        let evaluate = |facts| rights(&credential, facts).map_or(0, |rights| reach(rights.grants(), &names));
        let reaches: Vec<u64> = worlds.iter().map(evaluate).collect();
        for (world, reach) in reaches.iter().enumerate() {
            let fail = |why: &str| Err(format!("{why}, in world {world:012b}: {credential:?}"));
            if reach & !most != 0 {
                return fail("more than it was made with");
            }
            if credential.key.owner.is_some() && reach & !users[world] != 0 {
                return fail("more than its user has");
            }
            if (0..PARTS).any(|part| reaches[world & !(1 << part)] & !reach != 0) {
                return fail("taking something away adds a right");
            }
            let is_link = credential.key.id.kind() == KeyKind::Link;
            let is_bound_to_b = credential.shared().into_keys().eq([name("home/b")]);
            if is_link && is_bound_to_b && !World(world as u32).has(Part::FileB) && *reach != 0 {
                return fail("it opens a later file");
            }
        }
        // Otherwise a function that refuses everything would pass.
        if reaches[World::FULL.0 as usize] != most {
            return Err(format!("less than it was made with, although nothing has changed: {credential:?}"));
        }
    }
    Ok(())
}

#[test]
fn rights_never_exceed_what_was_given_and_no_loss_adds_one() {
    search().unwrap();
}

#[test]
fn the_search_finds_the_planted_bugs() {
    for (bug, violation) in [
        (Bug::EmptySelectionInherits, "more than it was made with"),
        (Bug::LinkGoesByName, "it opens a later file"),
    ] {
        let _planted = Bugs::from([bug]).plant();
        assert!(search().is_err_and(|found| found.starts_with(violation)), "{bug:?}");
    }
}

#[test]
fn each_end_has_its_reason() {
    let in_home = |kind| Credential::new(key(kind, &[grant(Right::Read, "home/")]), None);
    let by_key = Key { made_by: CallerId::Key(creator().id), ..device() };
    let member = World::FULL.without(Part::Admin);
    for (credential, world, expected) in [
        (selection(&["home/a"]), member.without(Part::FileA), Some(Ended::TargetLost)),
        (selection(&["home/a", "home/b"]), member.without(Part::FileA), None),
        (selection(&["home/a"]), member.without(Part::SharesHome), Some(Ended::NoPermission)),
        (in_home(KeyKind::Link), member.without(Part::User), Some(Ended::UserRemoved)),
        (in_home(KeyKind::Key), member.without(Part::SignedIn), Some(Ended::SignedOut)),
        (in_home(KeyKind::Link), member.without(Part::SignedIn), None),
        (in_home(KeyKind::Public), World::FULL.without(Part::SignedIn), None),
        (in_home(KeyKind::Public), member, Some(Ended::NoPermission)),
        (in_home(KeyKind::Key), member.without(Part::Home), Some(Ended::HomeDeleted)),
        (Credential::new(device(), None), World(0b11 | 1 << Part::TimeLeft as u32), None),
        (Credential::new(by_key, None), member.without(Part::Creator), Some(Ended::CreatorEnded)),
        (in_home(KeyKind::Key), member.without(Part::TimeLeft), Some(Ended::Expired)),
    ] {
        assert_eq!(rights(&credential, &world.facts()).err(), expected, "{credential:?}");
    }
}

#[test]
fn a_key_for_metrics_has_no_grants_and_ends_with_the_admin_who_made_it() {
    let made_by = CallerId::Key(creator().id);
    let credential = Credential::new(Key { made_by, owner: None, ..key(KeyKind::Key, &[]) }, None);
    let caller = |world: World| {
        let facts = Facts { creators: vec![Key { owner: device().owner, ..creator() }], ..world.facts() };
        rights(&credential, &facts).map(|rights| rights.caller())
    };
    assert!(caller(World::FULL).is_ok_and(|caller| caller.grants.is_empty() && !caller.knows_cluster));
    assert_eq!(caller(World::FULL.without(Part::Admin)), Err(Ended::NoPermission));
    assert_eq!(caller(World::FULL.without(Part::User)), Err(Ended::UserRemoved));
}

#[test]
fn only_an_access_key_can_see_the_cluster() {
    for (kind, expected) in [(KeyKind::Key, true), (KeyKind::Link, false), (KeyKind::Public, false)] {
        let credential = Credential::new(key(kind, &[grant(Right::Read, "home/")]), None);
        let caller = rights(&credential, &World::FULL.facts()).unwrap().caller();
        assert_eq!(caller.knows_cluster, expected, "{kind:?}");
    }
}

#[test]
fn only_a_lasting_end_counts_as_one_with_the_user() {
    let member = World::FULL.without(Part::Admin);
    let app = key(KeyKind::Key, &[grant(Right::Read, "home/")]);
    assert!(!has_ended_with_user(app.clone(), &member.without(Part::Home).person()));
    assert!(has_ended_with_user(app, &member.without(Part::SignedIn).person()));
    let link = key(KeyKind::Link, &[LinkSelection::placeholder("new/".to_owned())]);
    assert!(!has_ended_with_user(link.clone(), &member.person()));
    assert!(has_ended_with_user(link, &member.without(Part::ReadsRenamed).person()));
}
