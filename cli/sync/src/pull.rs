//! Applies the actions of a sync to a local folder.
//!
//! Paths are opened one folder at a time and no link is followed, so no link, local or stored, leads out of the target.
//!
//! An item that the target did not list is created exclusively. If its name exists anyway, the disk takes it for another
//! spelling, as exFAT does with `IMG.JPG` and `img.jpg`. The item is then deferred until all deletions are done, and fails if
//! the name is still taken. So nothing overwrites its twin, and a deletion never hits what was just fetched.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fs::File;
use std::future::ready;
use std::io::ErrorKind;
use std::rc::Rc;
use std::sync::Arc;
use std::time::SystemTime;

use anyhow::{Context as _, Result, ensure};
use futures::{Stream, StreamExt as _, TryStreamExt as _, stream};
use indicatif::ProgressBar;
use kepler_local::item::{Item, Kind};
use kepler_local::platform::folder::Folder;
use kepler_local::platform::names::{self, NameTaken};
use kepler_local::platform::{HAS_LINKS, files};
use kepler_local::restore::restore;
use kepler_local::tree_writer::{OpenFolders, PendingFolders};
use kepler_protocol::chunk::ChunkId;
use kepler_requests::Client;
use kepler_terminal::report::{Report, ends_all, is_disk_full};
use kepler_terminal::warnings::{Warning, Warnings};
use kepler_transfer::compare::is_same;
use kepler_transfer::download::{Options, Source};
use kepler_transfer::stage::{Target, is_partial, stage, sweep};
use kepler_transfer::{Remote, TRANSFERS};

use super::held_deletes::HeldDeletes;
use super::local_edits::LocalEdits;
use super::merge::{Action, Reason};
use super::{Change, Work, record};

/// Updates a local folder from one of the store.
pub struct Pull<'a> {
    client: &'a Client,
    /// What the names in the store start with.
    prefix: &'a str,
    edits: &'a LocalEdits<'a>,
    dry_run: bool,
    bar: ProgressBar,
    warnings: &'a Warnings,
    open: RefCell<OpenFolders<Rc<Folder>>>,
    pending: RefCell<PendingFolders>,
    held: HeldDeletes,
    /// Items whose names were taken, and everything in such folders.
    deferred: RefCell<Vec<Item>>,
    /// The last folder whose name was taken.
    blocked: RefCell<Option<Vec<u8>>>,
    /// Whether the deferred items are being retried.
    is_retry: Cell<bool>,
    /// Interrupted downloads, which the next sync resumes.
    broken: RefCell<BTreeSet<ChunkId>>,
}

impl<'a> Pull<'a> {
    /// Writes what is below `prefix` into `root`.
    pub fn new(
        client: &'a Client,
        prefix: &'a str,
        root: Folder,
        edits: &'a LocalEdits<'a>,
        dry_run: bool,
        bar: ProgressBar,
        warnings: &'a Warnings,
    ) -> Self {
        Self {
            client,
            prefix,
            edits,
            dry_run,
            bar,
            warnings,
            open: RefCell::new(OpenFolders::new(Rc::new(root))),
            pending: RefCell::default(),
            held: HeldDeletes::new(edits.force),
            deferred: RefCell::default(),
            blocked: RefCell::default(),
            is_retry: Cell::new(false),
            broken: RefCell::default(),
        }
    }

    /// Carries out all actions: the writes, then the deletes, and then the writes whose names were taken.
    pub async fn run(&self, work: Work<'_>, report: &mut Report<'_>) -> Result<()> {
        let Work { actions, deletes } = work;
        let holds = deletes && !self.dry_run;
        let others = actions.try_filter(|action| ready(!(holds && self.held.hold(action))));
        let written = self.pass(others, deletes, report).await;
        let deleted_early = record(report, stream::iter(self.held.take_outcomes()).map(Ok)).await;
        written.and(deleted_early)?;
        self.pass(stream::iter(self.held.take_files()).map(Ok), deletes, report).await?;
        self.pass(stream::iter(self.held.take_folders()).map(Ok), deletes, report).await?;
        self.pass(stream::iter(self.take_deferred()).map(Ok), deletes, report).await
    }

    async fn pass(
        &self,
        actions: impl Stream<Item = Result<Action>>,
        deletes: bool,
        report: &mut Report<'_>,
    ) -> Result<()> {
        let changes = actions.and_then(|action| self.spare_edit(action, deletes)).map(|action| {
            let begun = action.map(|action| self.act(action));
            async { Ok(begun?.await) }
        });
        record(report, changes.buffer_unordered(TRANSFERS)).await
    }

    /// Deletes the held files now, and returns whether there were any.
    async fn make_room(&self) -> bool {
        let delete = async |action: Action| {
            let action = self.spare_edit(action, true).await?;
            match self.begin(&action).with_context(|| action.item().name())? {
                RemainingWork::Over(change) => Ok(change),
                RemainingWork::File(_) => Ok(None),
            }
        };
        Box::pin(self.held.release(delete)).await
    }

    /// Turns an action into a failure if it would delete a local edit, or put a link or a folder in its place.
    async fn spare_edit(&self, action: Action, deletes: bool) -> Result<Action> {
        let (replaced, checked) = match &action {
            Action::Write { item: Item { kind: Kind::Link(_), .. }, over: Some(over), .. } if HAS_LINKS => {
                (over, self.edits.check(over).await)
            }
            Action::Delete(item) if deletes => (item, self.edits.check_deletable(item).await),
            Action::Delete(item) => (item, self.edits.check(item).await),
            _ => return Ok(action),
        };
        // The file may be saved while the check reads it.
        match checked.and_then(|file| file.map_or(Ok(()), |file| file.confirm())) {
            Ok(()) => Ok(action),
            Err(error) if kind(&error) == Some(ErrorKind::NotFound) => Ok(action),
            Err(error) if ends_all(&error) => Err(error),
            Err(error) => Ok(Action::Fail(replaced.clone(), format!("{error:#}"))),
        }
    }

    /// Carries out an action. Folders and deletions are done before this returns, since later actions depend on them.
    fn act(&self, action: Action) -> impl Future<Output = Result<Option<Change>>> {
        let begun = self.begin(&action);
        async move {
            let change = async { self.complete(&action, begun?).await }.await;
            change.inspect_err(|_| self.held.note_failure(&action)).with_context(|| action.item().name())
        }
    }

    async fn complete(&self, action: &Action, remaining: RemainingWork) -> Result<Option<Change>> {
        match (remaining, action) {
            (RemainingWork::File(folder), Action::Write { item, over, differs }) => {
                let may_gain_room = !self.held.is_released();
                let fetch = || self.file(&folder, item, over.as_ref(), *differs);
                match fetch().await {
                    Err(error) if is_disk_full(&error) && may_gain_room && self.make_room().await => {
                        fetch().await
                    }
                    fetched => fetched,
                }
            }
            (RemainingWork::Over(change), _) => Ok(change),
            (RemainingWork::File(_), _) => Ok(None),
        }
    }

    fn begin(&self, action: &Action) -> Result<RemainingWork> {
        let left_out = |item: &Item, why: Reason| {
            Ok(RemainingWork::Over(Some(Change::LeftOut { name: item.name(), reason: why.to_string() })))
        };
        match action {
            Action::Write { item, .. }
                if item.kind != Kind::Folder && is_partial(&names::local(split(&item.path).1)?) =>
            {
                left_out(item, Reason::Partial)
            }
            Action::Write { item, .. } if !HAS_LINKS && matches!(item.kind, Kind::Link(_)) => {
                let reason = "symbolic links are not created on this system".to_owned();
                Ok(RemainingWork::Over(Some(Change::LeftOut { name: item.name(), reason })))
            }
            Action::Write { item, over, .. } => self.write(item, over.as_ref()),
            Action::Keep(item) => {
                self.pending.borrow_mut().restore_later(&item.path, item.mode, item.mtime);
                Ok(RemainingWork::Over(None))
            }
            Action::Delete(item) => self.delete(item).map(RemainingWork::Over),
            Action::LeaveOut(item, why) => left_out(item, *why),
            Action::Fail(_, why) => anyhow::bail!(why.clone()),
        }
    }

    fn write(&self, item: &Item, over: Option<&Item>) -> Result<RemainingWork> {
        if self.blocked.borrow().as_ref().is_some_and(|folder| item.path.starts_with(folder)) {
            // On a retry, the folder's error stands for its contents.
            self.deferred.borrow_mut().extend((!self.is_retry.get()).then(|| item.clone()));
            return Ok(RemainingWork::Over(None));
        }
        // The target itself exists already and is not counted as a change.
        let is_there = item.path.is_empty() || over.is_some_and(|over| over.kind == item.kind);
        let change = (!is_there).then(|| written(item));
        if self.dry_run && !matches!(item.kind, Kind::File { .. }) {
            return Ok(RemainingWork::Over(change));
        }
        if self.dry_run && over.is_none() {
            return Ok(RemainingWork::Over(change));
        }
        let (folder, base) = self.place(item)?;
        if !self.dry_run {
            self.pending.borrow_mut().unlock(split(&item.path).0, &folder)?;
        }
        let created = match &item.kind {
            Kind::File { .. } => return Ok(RemainingWork::File(folder)),
            _ if is_there => Ok(()),
            Kind::Link(target) => folder.link(target, &base, over.is_some()),
            _ => folder.make(&base),
        };
        match created {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => {
                return self.defer(item).map(RemainingWork::Over);
            }
            created => created.context("create it on this disk")?,
        }
        if item.kind == Kind::Folder {
            self.pending.borrow_mut().restore_later(&item.path, item.mode, item.mtime);
        } else if let Some(mtime) = item.mtime {
            folder.set_time_of_link(&base, mtime.into())?;
        }
        Ok(RemainingWork::Over(change))
    }

    /// Puts off an item whose name is taken, or fails if that was tried already.
    fn defer(&self, item: &Item) -> Result<Option<Change>> {
        if item.kind == Kind::Folder {
            self.blocked.replace(Some(item.path.clone()));
        }
        if self.is_retry.get() {
            ensure!(!self.held.keeps_name_of(item), "a local file that was not deleted is in its way");
            return Err(NameTaken.into());
        }
        self.deferred.borrow_mut().push(item.clone());
        Ok(None)
    }

    fn warn_if_older(&self, item: &Item, over: Option<&Item>) {
        if self.client.as_of.is_none() && over.is_some_and(|over| item.is_older_file_than(over)) {
            self.warnings.add(Warning::ReplacedNewer, &item.name());
        }
    }

    /// Gives a file or folder the time and mode of `item`.
    fn restore(&self, file: &File, item: &Item) -> Result<()> {
        if !restore(file, item.mode, item.mtime)? {
            self.warnings.add(Warning::ModeNotSet, &item.name());
        }
        Ok(())
    }

    /// The folder that an item lies in, and its own name there. The target itself lies in itself.
    fn place(&self, item: &Item) -> Result<(Rc<Folder>, OsString)> {
        let (parent, base) = split(&item.path);
        let mut open = self.open.borrow_mut();
        let folder = open.descend(parent, |outer, path| {
            let name = names::local(split(path).1)?;
            Ok(Rc::new(outer.enter(&name)?))
        })?;
        let base = if base.is_empty() { ".".into() } else { names::local(base)? };
        Ok((folder.clone(), base))
    }

    fn delete(&self, item: &Item) -> Result<Option<Change>> {
        if !self.dry_run {
            let deleted = self.place(item).and_then(|(folder, base)| {
                self.pending.borrow_mut().unlock(split(&item.path).0, &folder)?;
                match item.kind {
                    Kind::Folder => {
                        sweep(&folder.enter(&base)?, |_, _| false);
                        folder.remove_folder(&base)?;
                        self.pending.borrow_mut().forget(&item.path);
                        Ok(())
                    }
                    _ => Ok(folder.remove(&base)?),
                }
            });
            if let Err(error) = deleted {
                return match kind(&error) {
                    // What is excluded stays, and so does its folder.
                    Some(ErrorKind::NotFound | ErrorKind::DirectoryNotEmpty) => Ok(None),
                    _ => Err(error),
                };
            }
        }
        Ok(Some(Change::Deleted { name: item.name() }))
    }

    async fn file(
        &self,
        folder: &Folder,
        item: &Item,
        over: Option<&Item>,
        differs: bool,
    ) -> Result<Option<Change>> {
        let Kind::File { size, cid: Some(root) } = item.kind else { anyhow::bail!("it has no CID") };
        let name = format!("{}{}", self.prefix, item.text()?).parse()?;
        let remote = Remote::new(name, item.version.clone(), root, size);
        let base = &names::local(split(&item.path).1)?;
        let read_at = SystemTime::now();
        if let Some(over) = over
            && !differs
            && is_same(self.client, &remote, size, folder.read(base)?).await?
        {
            self.edits.journal.note_read(over, item, read_at);
            if item.time_and_mode_match(over) {
                return Ok(None);
            }
            if !self.dry_run {
                self.restore(&folder.read(base)?, item)?;
            }
            return Ok(Some(Change::Written { name: item.name(), size: 0 }));
        }
        let replaceable = match over {
            Some(over) => self.edits.check(over).await?,
            None => None,
        };
        if !self.dry_run {
            // Without a stored mode, a private file that is replaced stays private.
            let replaced = over.filter(|over| matches!(over.kind, Kind::File { .. }));
            let mode = item.mode.or(replaced.and_then(|replaced| replaced.mode));
            let similar = replaced.and_then(|_| folder.read(base).ok()).map(Arc::new);
            let options = Options { similar: similar.clone(), ..Options::default() };
            let target = Target { folder, base, mode, mtime: item.mtime };
            let fetched = stage(&Source::new(self.client, &remote), target, options, &self.bar).await;
            let fetched = fetched.inspect_err(|_| self.broken.borrow_mut().extend([root]))?;
            // Windows replaces no file that is open, so it is closed here.
            if let Some(old) = similar {
                fetched.inherit(&old).context("keep its group and extended attributes")?;
                if files::has_other_links(&old.metadata()?) {
                    self.warnings.add(Warning::HardLink, &item.name());
                }
            }
            if let Some(Err(error)) = replaceable.map(|file| file.confirm()) {
                fetched.give_up()?;
                return Err(error);
            }
            match fetched.publish(base, over.is_some()) {
                Err(error) if error.kind() == ErrorKind::AlreadyExists => {
                    fetched.give_up()?;
                    return self.defer(item);
                }
                published => published.context("create it on this disk")?,
            }
            if !fetched.has_mode {
                self.warnings.add(Warning::ModeNotSet, &item.name());
            }
            // Windows has the file's last change time only once it is closed.
            drop(fetched);
            self.edits.note_download(item).await;
        }
        self.warn_if_older(item, over);
        Ok(Some(written(item)))
    }

    /// The writes whose names may be free by now. Call it once, after all other actions are done.
    fn take_deferred(&self) -> impl Iterator<Item = Action> + use<> {
        self.is_retry.set(true);
        self.blocked.take();
        let mut deferred = self.deferred.take();
        deferred.sort_by(|a, b| a.path.cmp(&b.path));
        deferred.into_iter().map(|item| Action::Write { item, over: None, differs: true })
    }

    /// Gives folders their times and modes, and returns the failures. If the sync saw `all` of the tree, partial files that no
    /// later sync needs are removed.
    pub fn finish(&self, all: bool) -> Vec<anyhow::Error> {
        let mut failed = Vec::new();
        if self.dry_run {
            return failed;
        }
        let broken = self.broken.take();
        for item in self.pending.take().into_items() {
            let restored = self.place(&item).and_then(|(folder, base)| {
                let folder = folder.enter(&base)?;
                if all {
                    sweep(&folder, |_, root| broken.contains(&root));
                }
                self.restore(&folder.into_file()?, &item)
            });
            // One that is gone by now needs nothing.
            let restored = restored.or_else(|error| match kind(&error) {
                Some(ErrorKind::NotFound) => Ok(()),
                // The target itself may be another user's, who lets this one write.
                Some(ErrorKind::PermissionDenied) if item.path.is_empty() => Ok(()),
                _ => Err(error),
            });
            failed.extend(restored.with_context(|| item.name()).err());
        }
        failed
    }
}

/// What is left to do of an action.
enum RemainingWork {
    /// Nothing.
    Over(Option<Change>),
    /// A file, in this folder.
    File(Rc<Folder>),
}

/// The path of the folder that an item lies in, and its own name there.
fn split(path: &[u8]) -> (&[u8], &[u8]) {
    let path = path.strip_suffix(b"/").unwrap_or(path);
    path.split_at(path.iter().rposition(|byte| *byte == b'/').map_or(0, |at| at + 1))
}

/// What the disk said, if it was the disk.
fn kind(error: &anyhow::Error) -> Option<ErrorKind> {
    error.downcast_ref::<std::io::Error>().map(std::io::Error::kind)
}

fn written(item: &Item) -> Change {
    let size = if let Kind::File { size, .. } = item.kind { size } else { 0 };
    Change::Written { name: item.name(), size }
}

#[cfg(test)]
mod tests {
    use std::fs::{self, Permissions};
    use std::os::unix::fs::PermissionsExt as _;
    use std::path::Path;

    use kepler_protocol::chunk::Codec;
    use kepler_requests::login::Login;

    use super::*;

    fn item(path: &str, mode: Option<u32>) -> Item {
        let kind =
            if path.is_empty() || path.ends_with('/') { Kind::Folder } else { Kind::Link(b"to".to_vec()) };
        Item { path: path.as_bytes().to_vec(), kind, mtime: None, changed: None, mode, version: None }
    }

    fn set_mode(path: &Path, mode: u32) {
        fs::set_permissions(path, Permissions::from_mode(mode)).expect("its own folder");
    }

    #[tokio::test]
    async fn folders_are_writable_only_while_they_are_synced() {
        let root = tempfile::tempdir().expect("a folder");
        let at = |path: &str| root.path().join(path);
        for folder in ["implied", "kept", "new mode", "surplus/gone"] {
            fs::create_dir_all(at(folder)).expect("made");
            fs::write(at(folder).join("old"), "").expect("written");
        }
        let partial = format!(".old.{}.part", ChunkId::of(Codec::Raw, b"old"));
        for folder in ["new mode", "surplus/gone"] {
            fs::write(at(folder).join(&partial), "half").expect("written");
        }
        let locked = ["implied", "kept", "new mode", "surplus/gone", "surplus", ""];
        locked.iter().for_each(|folder| set_mode(&at(folder), 0o555));
        let client = Client::new(&Login { url: "http://127.0.0.1:1".to_owned(), ..Login::default() })
            .expect("an address");
        let warnings = Warnings::default();
        let journal = crate::journal::Journal::default();
        let edits = LocalEdits::new(&client, root.path(), "", &journal, false);
        let pull = Pull::new(
            &client,
            "",
            Folder::open(root.path()).expect("open"),
            &edits,
            false,
            ProgressBar::hidden(),
            &warnings,
        );
        let write = |path: &str| Action::Write { item: item(path, None), over: None, differs: true };
        let actions = [
            Action::Keep(item("", Some(0o555))),
            Action::Keep(item("implied/", None)),
            write("implied/link"),
            Action::Keep(item("kept/", Some(0o555))),
            Action::Delete(item("kept/old", None)),
            Action::Keep(item("new mode/", Some(0o700))),
            write("new mode/folder/"),
            write("new mode/folder/link"),
            Action::Delete(item("surplus/gone/old", None)),
            Action::Delete(item("surplus/gone/", None)),
        ];
        for action in actions {
            let name = action.item().name();
            pull.act(action).await.expect(&name);
        }
        let failed = pull.finish(true);
        assert!(failed.is_empty(), "{failed:?}");
        let mode = |path: &str| fs::metadata(at(path)).map_or(0, |found| found.permissions().mode() & 0o777);
        assert_eq!(
            ["implied", "kept", "new mode", "surplus", ""].map(mode),
            [0o555, 0o555, 0o700, 0o555, 0o555]
        );
        assert!(at("implied/link").is_symlink() && at("new mode/folder/link").is_symlink());
        assert!(!at("kept/old").exists() && !at("surplus/gone").exists());
        assert!(!at("new mode").join(&partial).exists(), "of a fetch that broke off once");
        ["", "implied", "kept", "surplus"].iter().for_each(|folder| set_mode(&at(folder), 0o755));
    }
}
