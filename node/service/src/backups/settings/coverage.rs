//! Whether each type of record is backed up. A test fails for a type that is not listed here.

use self::Coverage::{BackedUp, LeftOut, Manual};

#[derive(Clone, Copy)]
enum Coverage {
    /// A restore brings it back.
    BackedUp,
    /// It means nothing in another cluster.
    LeftOut,
    /// It does not come back, and a restore ends with this advice.
    Manual(&'static str),
}

const RECORDS: &[(Coverage, &[&str])] = &[
    // In the settings. The keys of links are left out, because they are bound to versions.
    (BackedUp, &["User", "Key", "RestoredSecret", "KeyAlias", "QuotaLimit", "Policy", "Bucket", "Lifecycle"]),
    (BackedUp, &["LoginSecrets", "SecondFactorRecord", "ProviderRecord", "ConnectionRecord"]),
    // As the grants of its members, which a restore binds to the new markers.
    (BackedUp, &["SharedFolder"]),
    // In the attributes of its file.
    (BackedUp, &["VersionState"]),
    (Manual("add the backup again: `kepler backup add NAME TARGET --password-file FILE`"), &["Backup"]),
    (Manual("add your alerts again: `kepler alert add URL`, or with --email"), &["Alert", "MutedCaller"]),
    (
        Manual("if you used automatic https, turn it on again: `kepler https enable NAME`"),
        &["IssuedCertificate", "Renewal"],
    ),
    (
        Manual("if a dynamic DNS name followed the nodes, run `kepler https follow` again"),
        &["DynamicDnsRecord"],
    ),
    (
        Manual("repeat any revocation, removal of a user or change of a password since the snapshot"),
        &["Revocation"],
    ),
    (Manual("run `kepler sync` once with --new-cluster in each synchronized folder"), &["SyncRecord"]),
    (Manual("create share links and unused welcome links again"), &["FileTracking", "WelcomeIssuer"]),
    // They belong to links, to history and to the last ten minutes.
    (LeftOut, &["LinkSelection", "EditorSaves", "FormerKey", "TypedPassword", "SignInIssuer"]),
    // History is not backed up.
    (LeftOut, &["Snapshot", "RestorePoint", "Eviction", "FolderEviction", "Author", "CallerDeletions"]),
    (LeftOut, &["FolderMove"]),
    // Work in progress.
    (
        LeftOut,
        &[
            "JobRecord",
            "PartialMove",
            "UploadRecord",
            "OpenUpload",
            "LockTable",
            "Approval",
            "UnfinishedRestore",
        ],
    ),
    // One-time codes, and the secret that each cluster draws for itself.
    (LeftOut, &["SignIn", "Entry", "SealedSecret", "FormerSecret"]),
    // What this cluster has done or seen.
    (LeftOut, &["State", "RestoredRepository", "Repairs", "Notice", "AnnouncedStatus", "LastUse"]),
    (LeftOut, &["ForgottenMachine", "FactorRemoval", "FailedAlertTest"]),
];

/// The advice for what a restore does not bring back.
pub fn manual_steps() -> impl Iterator<Item = &'static str> {
    RECORDS.iter().filter_map(|(coverage, _)| match coverage {
        Manual(step) => Some(*step),
        BackedUp | LeftOut => None,
    })
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::Path;

    use super::RECORDS;

    /// The types that implement `Record` in or below `path`. Those of inline tests are indented.
    fn record_types(path: &Path) -> Vec<String> {
        if path.file_stem().is_some_and(|stem| stem == "tests") {
            return Vec::new();
        }
        if path.is_dir() {
            return fs::read_dir(path)
                .unwrap()
                .flat_map(|entry| record_types(&entry.unwrap().path()))
                .collect();
        }
        let type_in = |line: &str| {
            let (before, after) = line.strip_prefix("impl")?.split_once("Record for ")?;
            before.ends_with([' ', ':']).then(|| after.trim_end_matches([' ', '{']).to_owned())
        };
        String::from_utf8_lossy(&fs::read(path).unwrap()).lines().filter_map(type_in).collect()
    }

    #[test]
    fn every_record_type_declares_whether_it_is_backed_up() {
        let workspace = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
        let mut undeclared =
            ["protocol", "node"].map(|folder| record_types(&workspace.join(folder))).concat();
        for name in RECORDS.iter().flat_map(|(_, names)| *names) {
            let at = undeclared.iter().position(|found| found == name);
            undeclared.remove(at.unwrap_or_else(|| panic!("{name} is no record type, or is listed twice")));
        }
        assert!(
            undeclared.is_empty(),
            "add {undeclared:?} to RECORDS, and to Settings if a restore needs them"
        );
    }
}
