//! Which deletes a full quota releases.

use super::*;

/// The deletes that are planned beside refused files. A file of size 0 could not be read.
fn released(quotas: &[(&str, i128)], deleted: &[(&str, u64)], refused: &[(&str, u64)]) -> Vec<String> {
    let unsent: Vec<_> = refused.iter().map(|(path, size)| entry(path, [0, *size, 0])).collect();
    let mut entries: Vec<_> = deleted.iter().map(|(path, size)| entry(path, [*size, 0, *size])).collect();
    entries.sort_by(|one, other| one.path.cmp(&other.path));
    let full = FullQuotas {
        quotas: quotas.iter().map(|&(folder, free)| QuotaRoom { folder: folder.to_owned(), free }).collect(),
        refused: unsent.iter().map(|file| file.path.clone()).collect(),
        renamed: BTreeSet::from(["renamed".to_owned()]),
    };
    let folder = Folder { unsent: &unsent, full_quotas: Some(&full), ..folder(100, 0) };
    let actions = plan_without_moves(&entries, &folder).actions;
    actions.iter().map(|action| entries[action.entry].path.clone()).collect()
}

#[test]
fn only_the_deletes_that_let_a_file_fit_are_released() {
    let deleted = [("a/large", 50), ("a/small", 10), ("b/other", 90)];
    assert_eq!(released(&[("a/", 0)], &deleted, &[("a/new", 5), ("a/huge", 99)]), ["a/large"]);
    assert_eq!(released(&[("a/", -50)], &deleted, &[("a/new", 5)]), ["a/large", "a/small"]);
    assert_eq!(released(&[("", 0), ("a/", 0)], &deleted, &[("a/new", 5)]), ["a/large"]);
    assert!(released(&[("", 0), ("a/", -1)], &deleted, &[("a/new", 60)]).is_empty());
    assert!(released(&[("a/", 5)], &deleted, &[("a/new", 5)]).is_empty());
}

#[test]
fn a_possible_predecessor_is_not_released() {
    for deleted in [("same content", 5), ("old/name", 50), ("renamed", 50)] {
        assert!(released(&[("", 0)], &[deleted], &[("new/name", 5)]).is_empty(), "{deleted:?}");
    }
    assert!(released(&[("", 0)], &[("old", 50)], &[("new", 5), ("unreadable", 0)]).is_empty());
}
