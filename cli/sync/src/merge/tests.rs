use kepler_protocol::file_meta::Time;

use super::*;

const NOTHING: [&str; 0] = [];

/// `a 3 5` is a file with a size and a time. The last character marks a folder (`/`), a link (`>`), a pipe (`|`), something
/// unreadable (`!`) or excluded (`-`), a KeplerFS mount (`@`) or another file system (`#`).
fn item(text: &str) -> Item {
    let mut words = text.split(' ');
    let path = words.next().expect("a path");
    let mut number = || words.next().map(|word| word.parse::<u64>().expect("a number"));
    let (size, time) = (number().unwrap_or(1), number().unwrap_or(1));
    let (path, kind) = match path.split_at(path.len() - 1) {
        (_, "/") => (path, Kind::Folder),
        (path, ">") => (path, Kind::Link(b"to".to_vec())),
        (path, "|") => (path, Kind::Special),
        (path, "!") => (path, Kind::Unreadable("why".to_owned())),
        (path, "-") => (path, Kind::Skipped(SkipReason::Excluded)),
        (path, "@") => (path, Kind::Skipped(SkipReason::Mount(Stop::KeplerMount))),
        (path, "#") => (path, Kind::Skipped(SkipReason::Mount(Stop::OtherFileSystem))),
        _ => (path, Kind::File { size, cid: None }),
    };
    Item {
        path: path.as_bytes().to_vec(),
        kind,
        mtime: Time::new(time.cast_signed(), 0),
        changed: None,
        mode: Some(0o644),
        version: None,
    }
}

fn merge(options: Options, source: &[&str], target: &[&str]) -> Vec<String> {
    let [source, target] =
        [source, target].map(|side| side.iter().map(|text| item(text)).collect::<Vec<_>>());
    let (mut source, mut target) = (source.iter().peekable(), target.iter().peekable());
    let (mut merge, mut actions) = (Merge::new(options), VecDeque::new());
    while let Some(taken) = merge.step(source.peek().copied(), target.peek().copied(), &mut actions) {
        if taken != NextSide::Target {
            source.next();
        }
        if taken != NextSide::Source {
            target.next();
        }
    }
    let told = actions.into_iter().filter_map(|action| match action {
        Action::Write { item, differs: true, .. } => Some(format!("write {}", item.name())),
        Action::Write { item, .. } => Some(format!("compare {}", item.name())),
        Action::Delete(item) => Some(format!("delete {}", item.name())),
        Action::LeaveOut(item, _) => Some(format!("leave out {}", item.name())),
        Action::Fail(item, _) => Some(format!("fail {}", item.name())),
        Action::Keep(_) => None,
    });
    told.collect()
}

fn copy(source: &[&str], target: &[&str]) -> Vec<String> {
    merge(Options::default(), source, target)
}

fn mirror(source: &[&str], target: &[&str]) -> Vec<String> {
    merge(Options { delete: true, ..Options::default() }, source, target)
}

#[test]
fn only_what_differs_is_written() {
    let tree = ["a/", "a/f 3 5", "a/l>", "b"];
    assert_eq!(mirror(&tree, &tree), NOTHING);
    let checksum = Options { checksum: true, ..Options::default() };
    assert_eq!(merge(checksum, &tree, &tree), ["compare a/f", "compare b"]);
    assert_eq!(copy(&tree, &[]), ["write a/", "write a/f", "write a/l", "write b"]);
    assert_eq!(copy(&tree, &["a/", "a/f 4 5", "a/l", "b 1 2"]), ["write a/f", "write a/l", "compare b"]);
}

#[test]
fn update_keeps_newer_files() {
    let update = Options { update: true, ..Options::default() };
    let actions = merge(update, &["a 1 5", "b 1 5", "c> 1 5"], &["a 2 6", "b 2 4", "c 1 6"]);
    assert_eq!(actions, ["leave out a", "write b", "write c"]);
}

#[test]
fn what_is_not_in_the_source_is_deleted_only_on_request_and_folders_last() {
    let target = ["a/", "a/b/", "a/b/c", "a/d", "e"];
    assert_eq!(copy(&["e"], &target), NOTHING);
    assert_eq!(mirror(&["e"], &target), ["delete a/b/c", "delete a/b/", "delete a/d", "delete a/"]);
    let limited = Options { delete: true, max_delete: Some(2), ..Options::default() };
    assert_eq!(merge(limited, &["e"], &target), ["delete a/b/c", "delete a/b/", "fail a/d"]);
}

#[test]
fn what_could_not_be_read_does_not_count_as_missing() {
    let target = ["a/", "a/b", "c"];
    assert_eq!(mirror(&["a/", "a/!"], &target), ["fail a/", "delete c"]);
    assert_eq!(mirror(&["a/", "a/b!"], &target), ["fail a/b", "delete c"]);
    assert_eq!(mirror(&["a!", "a.b!"], &target), ["fail a", "fail a.b", "delete c"]);
}

#[test]
fn excluded_and_unstorable_items_stay_with_their_folders() {
    let target = ["a/", "a/b/", "a/b/c-", "a/d", "e/", "e/icon\r", "e/pipe|"];
    assert_eq!(mirror(&[], &target), ["delete a/d", "leave out e/icon\r", "leave out e/pipe"]);
    let long = Options { delete: true, prefix: format!("{}/", "p".repeat(1020)), ..Options::default() };
    assert_eq!(merge(long, &[], &["abc", "abcd"]), ["delete abc", "leave out abcd"]);
}

#[test]
fn mounts_are_neither_written_nor_emptied_nor_taken_for_empty() {
    let tree = ["m/", "m/d/", "m/d/a", "m/d/b", "z"];
    assert_eq!(mirror(&["m/@"], &tree), ["leave out m/", "delete z"]);
    assert_eq!(mirror(&["m/#"], &[]), ["write m/", "leave out m/"]);
    assert_eq!(mirror(&tree, &["m/@"]), ["leave out m/", "fail m/d/a", "write z"]);
    assert_eq!(mirror(&tree, &["m/#"]), ["leave out m/", "write z"]);
    assert_eq!(mirror(&[], &["a/", "a/m/@"]), ["leave out a/m/"]);
}

#[test]
fn files_and_folders_replace_each_other_but_never_share_a_name() {
    assert_eq!(copy(&["a/", "a/b"], &["a", "a.b"]), ["delete a", "write a/", "write a/b"]);
    assert_eq!(mirror(&["a/", "a/b"], &["a", "a.b"]), ["delete a", "delete a.b", "write a/", "write a/b"]);
    assert_eq!(mirror(&["a/", "a/b"], &["a-"]), ["fail a/"]);
    assert_eq!(copy(&["a"], &["a/"]), ["delete a/", "write a"]);
    assert_eq!(copy(&["a"], &["a/", "a/b"]), ["fail a/"]);
    assert_eq!(mirror(&["a>"], &["a/", "a/b"]), ["delete a/b", "delete a/", "write a"]);
    assert_eq!(mirror(&["a"], &["a/", "a/b-"]), ["fail a/"]);
    assert_eq!(
        copy(&["a", "a.txt", "a/", "a/b", "a0"], &[]),
        ["write a.txt", "fail a/", "write a0", "write a"]
    );
}

#[test]
fn after_a_question_only_the_counted_items_are_deleted() {
    let mut counted = CountedDeletions::default();
    ["d/", "d/edited 1 1", "gone"].iter().for_each(|text| counted.insert(&item(text)));
    let options = Options { delete: true, confirmed: Some(Rc::new(counted)), ..Options::default() };
    let mut merge = Merge::new(options);
    let mut actions = VecDeque::new();
    for text in ["d/", "d/edited 1 2", "gone", "new"] {
        merge.step(None, Some(&item(text)), &mut actions);
    }
    merge.step(None, None, &mut actions);
    let kept = |text| Action::LeaveOut(item(text), Reason::Unconfirmed);
    assert_eq!(actions, [kept("d/edited 1 2"), Action::Delete(item("gone")), kept("new")]);
}
