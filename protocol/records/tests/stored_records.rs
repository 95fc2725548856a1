//! The records in `tests/vectors/records.txt` are read, and are written again with the same bytes, so that the release
//! which stored them can read what this one stores.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::fmt::Debug;

use kepler_alerts::records::Alert;
use kepler_backup::schedule::{Backup, State};
use kepler_catalog::storage::Survivor;
use kepler_records::folder::{FolderWork, JobRecord, OverwritePolicy};
use kepler_records::https::{IssuedCertificate, Renewal};
use kepler_records::lock::LockTable;
use kepler_records::multipart::{OpenUpload, UploadRecord};
use kepler_records::rights::{Credential, Facts, Identities, rights};
use kepler_records::sharing::person::Person;
use kepler_types::access::{Key, KeyKind, User};
use kepler_types::key_records::{LastUse, RestoredSecret, Revocation, SealedSecret};
use kepler_types::quota::QuotaLimit;
use kepler_types::record::{EncodedRecord, Record, StoredRecord, key_of};

/// The recorded values of a type, each checked to encode as it was stored.
fn recorded<R: Record + Debug>() -> Vec<R> {
    let lines = kepler_testkit::vectors::RECORDS.lines().filter(|line| !line.starts_with('#'));
    let rows = lines.map(|line| hex::decode(line.split_once(' ').unwrap().1).unwrap());
    let versions = rows.map(|row| minicbor::decode::<Survivor>(&row).unwrap().version);
    let values = versions.filter(|version| key_of::<R>(&version.name).is_some()).map(|version| {
        let value = StoredRecord::<R>::decode(&version, Vec::new()).map(|stored| stored.value).unwrap();
        let content = version.content.unwrap();
        let stored = EncodedRecord {
            content_type: content.content_type,
            attributes: content.attributes,
            body: Vec::new(),
        };
        assert_eq!(value.encode(), Ok(stored), "{value:?}");
        value
    });
    values.collect()
}

#[test]
fn keys_and_links_keep_their_encoding() {
    let keys = &recorded::<Key>()[..2];
    let found: Vec<_> =
        keys.iter().map(|key| (key.id.kind(), &*key.grants[0].on, key.expires.is_some())).collect();
    assert_eq!(found, [(KeyKind::Link, "photos/a", true), (KeyKind::Key, "photos/", false)]);
    assert_eq!((recorded::<Revocation>(), recorded::<LastUse>()), (vec![Revocation], vec![LastUse]));
    assert_eq!(recorded::<SealedSecret>().len(), 1);
}

#[test]
fn a_restored_secret_keeps_its_encoding() {
    let encoded = hex::encode(minicbor::to_vec(RestoredSecret(vec![7])).unwrap());
    assert_eq!((RestoredSecret::PREFIX, &*encoded), ("access/restored/", "a1004107"));
}

#[test]
fn quotas_and_locks_keep_their_encoding() {
    assert_eq!(recorded::<QuotaLimit>(), [QuotaLimit(5000)]);
    let lock = &recorded::<LockTable>()[0].0[0];
    assert_eq!((&*lock.path, &*lock.holder, lock.shared, lock.deep), ("notes/a", "root", false, false));
}

#[test]
fn open_and_completed_uploads_keep_their_encoding() {
    let uploads = recorded::<UploadRecord>();
    let found: Vec<_> =
        uploads.iter().map(|up| (up.name.as_str(), up.receipt.as_ref().map(|r| r.size))).collect();
    assert_eq!(found, [("done", Some(4)), ("open", None)]);
    assert_eq!(
        (uploads[1].content_type.as_deref(), uploads[1].attributes.get("mode")),
        (Some("text/plain"), Some(&b"600"[..]))
    );
    assert_eq!(recorded::<OpenUpload>(), [OpenUpload]);
}

#[test]
fn an_unfinished_folder_job_keeps_its_encoding() {
    let job = recorded::<JobRecord>().remove(0);
    let (from, to) = ("old/".parse().unwrap(), "new/".parse().unwrap());
    assert_eq!(job.work, FolderWork::Move { from, to, existing: OverwritePolicy::Keep });
    assert!(job.begun && job.after.is_some() && job.node.as_str() == "node-a");
}

#[test]
fn users_and_their_devices_keep_their_encoding() {
    let users = recorded::<User>();
    let found: Vec<_> = users
        .iter()
        .map(|user| (user.home.as_str(), user.password.is_some(), user.welcome.is_some()))
        .collect();
    assert_eq!(found, [("anna/", true, false), ("ben/", false, true)]);
    let device = Credential::new(recorded::<Key>().remove(2), None);
    let person = Some(Person::new(users[0].clone(), &[]).into());
    let facts =
        Facts { now: users[0].created_at, creators: Vec::new(), person, identities: Identities::new() };
    assert!(rights(&device, &facts).unwrap().grants().iter().any(|grant| grant.on == "films/"));
}

#[test]
fn certificates_backups_and_alerts_keep_their_encoding() {
    assert_eq!(recorded::<IssuedCertificate>()[0].name, "home.example.org");
    assert!(recorded::<Renewal>()[0].is_enabled);
    assert_eq!(recorded::<Backup>()[0].target, "n1:/mnt/repo");
    assert!(recorded::<State>()[0].last.is_some());
    assert_eq!(recorded::<Alert>().len(), 1);
}
