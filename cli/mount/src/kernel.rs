//! Dispatches FUSE requests to the [`Drive`].

use std::collections::HashMap;
use std::ffi::OsStr;
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime};

use fuser::{
    BsdFileFlags, CopyFileRangeFlags, Errno, FileHandle, FileType, Filesystem, FopenFlags, Generation,
    INodeNo, InitFlags, KernelConfig, LockOwner, OpenAccMode, OpenFlags, Owner, RenameFlags, ReplyAttr,
    ReplyCreate, ReplyData, ReplyDirectoryPlus, ReplyEmpty, ReplyEntry, ReplyOpen, ReplyStatfs, ReplyWrite,
    Request, TimeOrNow, WriteFlags,
};
use futures::FutureExt as _;
use parking_lot::Mutex;
use rustix::fs::OFlags;
use tokio::runtime::Handle;

use super::drive::Drive;
use super::inode::{CACHE_TTL, Stat};
use super::interrupt::{self, NO_THREAD};
use super::listing::{FolderEntry, Listing};
use super::opened::StatChange;
use super::reader::SequentialRun;
use super::replies::{self, utf8_name};
use super::tree::STATUS;
use super::{WriteMode, deadline};

/// The maximum size of a write request and of the kernel's read-ahead.
const MAX_IO_BYTES: u32 = 1 << 20;

enum OpenHandle {
    File {
        /// The thread that opened it for writing, or last wrote to it; `None` if it is only read.
        writer: Option<u32>,
        /// It was opened with `O_SYNC` or `O_DSYNC`.
        is_sync: bool,
        run: SequentialRun,
    },
    Folder(Arc<tokio::sync::Mutex<Listing>>),
    /// The content of the status file when it was opened.
    Status(Vec<u8>),
}

pub struct Kernel {
    drive: Arc<Drive>,
    runtime: Handle,
    handles: Arc<Handles>,
}

#[derive(Default)]
struct Handles {
    open: Mutex<HashMap<u64, OpenHandle>>,
    next: AtomicU64,
}

impl Handles {
    fn add(&self, opened: OpenHandle) -> FileHandle {
        let handle = self.next.fetch_add(1, Ordering::Relaxed);
        self.open.lock().insert(handle, opened);
        FileHandle(handle)
    }

    /// The writer of a file that is open for writing.
    fn writer(&self, handle: FileHandle) -> Option<u32> {
        match self.open.lock().get(&handle.0) {
            Some(OpenHandle::File { writer, .. }) => *writer,
            _ => None,
        }
    }
}

impl Kernel {
    pub fn new(drive: Arc<Drive>, runtime: Handle) -> Self {
        Self { drive, runtime, handles: Arc::default() }
    }

    /// Polls a request once on this thread, and spawns a task only if it has to wait. Most reads and writes finish at once,
    /// faster than another thread could wake.
    fn run<F: Future<Output = ()> + Send + 'static>(
        &self,
        thread: u32,
        answer: impl FnOnce(Arc<Drive>) -> F,
    ) {
        let _within = self.runtime.enter();
        let call = self.drive.deadlines.call(answer(Arc::clone(&self.drive)));
        let mut answer = interrupt::scope(thread, call).boxed();
        if (&mut answer).now_or_never().is_none() {
            self.runtime.spawn(answer);
        }
    }

    fn make(
        &self,
        thread: u32,
        parent: INodeNo,
        name: &OsStr,
        stat: Stat,
        target: Option<Vec<u8>>,
        reply: ReplyEntry,
    ) {
        let name = utf8_name(name);
        self.run(thread, |drive| async move {
            let made = async { drive.make(parent.0, &name?, stat, target.as_deref()).await };
            replies::entry(reply, made.await.map(|made| (made, CACHE_TTL)));
        });
    }
}

fn has_flag(flags: i32, flag: OFlags) -> bool {
    flags.cast_unsigned() & flag.bits() != 0
}

impl Filesystem for Kernel {
    fn init(&mut self, _: &Request, config: &mut KernelConfig) -> io::Result<()> {
        config
            .add_capabilities(InitFlags::FUSE_DO_READDIRPLUS)
            .map_err(|_| io::Error::other("this kernel's FUSE is too old"))?;
        // The remaining settings are optional, so an older kernel may refuse them.
        let _ = config.add_capabilities(InitFlags::FUSE_PARALLEL_DIROPS);
        let _ = (
            config.set_max_write(MAX_IO_BYTES),
            config.set_max_readahead(MAX_IO_BYTES),
            config.set_max_background(64),
        );
        Ok(())
    }

    fn lookup(&self, request: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEntry) {
        let name = utf8_name(name);
        let thread = request.pid();
        self.run(thread, |drive| async move {
            replies::entry(reply, async { drive.lookup(parent.0, &name?, thread).await }.await)
        });
    }

    fn forget(&self, _: &Request, number: INodeNo, times: u64) {
        self.drive.tree.lock().forget(number.0, times);
    }

    fn getattr(&self, _: &Request, number: INodeNo, _: Option<FileHandle>, reply: ReplyAttr) {
        replies::attributes(reply, self.drive.stat(number.0));
    }

    fn setattr(
        &self,
        request: &Request,
        number: INodeNo,
        mode: Option<u32>,
        uid: Option<u32>,
        gid: Option<u32>,
        size: Option<u64>,
        atime: Option<TimeOrNow>,
        mtime: Option<TimeOrNow>,
        _: Option<SystemTime>,
        handle: Option<FileHandle>,
        _: Option<SystemTime>,
        _: Option<SystemTime>,
        _: Option<SystemTime>,
        _: Option<BsdFileFlags>,
        _: bool,
        reply: ReplyAttr,
    ) {
        let (user, group) = self.drive.owner;
        if uid.is_some_and(|uid| uid != user) || gid.is_some_and(|gid| gid != group) {
            return reply.error(Errno::EPERM);
        }
        let when = |time| match time {
            TimeOrNow::SpecificTime(time) => time,
            TimeOrNow::Now => SystemTime::now(),
        };
        let change = StatChange { size, mode, mtime: mtime.map(when), atime: atime.map(when) };
        let by_name = handle.is_none().then(|| request.pid());
        self.run(request.pid(), |drive| async move {
            replies::attributes(reply, drive.change(number.0, change, by_name).await)
        });
    }

    fn readlink(&self, _: &Request, number: INodeNo, reply: ReplyData) {
        replies::data(reply, self.drive.read_link(number.0));
    }

    fn mknod(
        &self,
        request: &Request,
        parent: INodeNo,
        name: &OsStr,
        mode: u32,
        _: u32,
        _: u32,
        _: Owner,
        reply: ReplyEntry,
    ) {
        if !rustix::fs::FileType::from_raw_mode(mode).is_file() {
            return reply.error(Errno::EPERM);
        }
        self.make(request.pid(), parent, name, Stat::new(FileType::RegularFile, mode), None, reply);
    }

    fn mkdir(
        &self,
        request: &Request,
        parent: INodeNo,
        name: &OsStr,
        mode: u32,
        _: u32,
        _: Owner,
        reply: ReplyEntry,
    ) {
        self.make(request.pid(), parent, name, Stat::new(FileType::Directory, mode), None, reply);
    }

    fn symlink(
        &self,
        request: &Request,
        parent: INodeNo,
        name: &OsStr,
        target: &Path,
        _: Owner,
        reply: ReplyEntry,
    ) {
        let target = target.as_os_str().as_bytes().to_vec();
        self.make(request.pid(), parent, name, Stat::new(FileType::Symlink, 0o777), Some(target), reply);
    }

    fn unlink(&self, request: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        let name = utf8_name(name);
        self.run(request.pid(), |drive| async move {
            replies::done(reply, async { drive.delete(parent.0, &name?).await }.await)
        });
    }

    fn rmdir(&self, request: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        let name = utf8_name(name);
        let thread = request.pid();
        self.run(thread, |drive| async move {
            replies::done(reply, async { drive.delete_folder(parent.0, &name?, thread).await }.await)
        });
    }

    fn rename(
        &self,
        request: &Request,
        parent: INodeNo,
        from: &OsStr,
        new_parent: INodeNo,
        to: &OsStr,
        flags: RenameFlags,
        _: Option<Owner>,
        reply: ReplyEmpty,
    ) {
        if flags.intersects(!RenameFlags::RENAME_NOREPLACE) {
            return reply.error(Errno::EINVAL);
        }
        let from = utf8_name(from);
        let to = utf8_name(to);
        let replace = flags.is_empty();
        self.run(request.pid(), |drive| async move {
            let renamed = async { drive.rename((parent.0, &from?), (new_parent.0, &to?), replace).await };
            replies::done(reply, renamed.await);
        });
    }

    fn open(&self, request: &Request, number: INodeNo, flags: OpenFlags, _: bool, reply: ReplyOpen) {
        let writes = flags.acc_mode() != OpenAccMode::O_RDONLY;
        if number.0 == STATUS {
            return match serde_json::to_vec(&self.drive.status()) {
                Ok(status) if !writes => {
                    reply.opened(self.handles.add(OpenHandle::Status(status)), FopenFlags::FOPEN_DIRECT_IO)
                }
                _ => reply.error(Errno::EACCES),
            };
        }
        let mut how = FopenFlags::empty();
        // Saves a request for each close; kernels before FUSE 7.35 ignore it.
        how.set(FopenFlags::FOPEN_NOFLUSH, !writes && self.drive.mode != WriteMode::OnClose);
        let thread = request.pid();
        let handles = Arc::clone(&self.handles);
        let is_sync = has_flag(flags.0, OFlags::SYNC);
        self.run(thread, |drive| async move {
            match drive.open(number.0, thread, writes).await {
                Ok(is_cache_valid) => {
                    how.set(FopenFlags::FOPEN_KEEP_CACHE, is_cache_valid);
                    let opened = OpenHandle::File {
                        writer: writes.then_some(thread),
                        is_sync,
                        run: SequentialRun::default(),
                    };
                    reply.opened(handles.add(opened), how);
                }
                Err(error) => reply.error(error),
            }
        });
    }

    fn create(
        &self,
        request: &Request,
        parent: INodeNo,
        name: &OsStr,
        mode: u32,
        _: u32,
        flags: i32,
        _: bool,
        _: Owner,
        reply: ReplyCreate,
    ) {
        let name = utf8_name(name);
        let exclusive = has_flag(flags, OFlags::EXCL);
        let is_sync = has_flag(flags, OFlags::SYNC);
        let writer = Some(request.pid());
        let handles = Arc::clone(&self.handles);
        self.run(request.pid(), |drive| async move {
            match async { drive.create(parent.0, &name?, mode, exclusive).await }.await {
                Ok(new) => {
                    let handle =
                        handles.add(OpenHandle::File { writer, is_sync, run: SequentialRun::default() });
                    reply.created(&CACHE_TTL, &new, Generation(0), handle, FopenFlags::empty());
                }
                Err(error) => reply.error(error),
            }
        });
    }

    fn read(
        &self,
        request: &Request,
        number: INodeNo,
        handle: FileHandle,
        offset: u64,
        size: u32,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyData,
    ) {
        let pattern = match self.handles.open.lock().get_mut(&handle.0) {
            Some(OpenHandle::File { run, .. }) => run.follow(offset, size),
            Some(OpenHandle::Status(status)) => {
                let rest = status.get(offset as usize..).unwrap_or_default();
                return reply.data(&rest[..rest.len().min(size as usize)]);
            }
            _ => return reply.error(Errno::EBADF),
        };
        self.run(request.pid(), |drive| async move {
            replies::data(reply, drive.read(number.0, offset, size, pattern).await)
        });
    }

    fn write(
        &self,
        request: &Request,
        number: INodeNo,
        handle: FileHandle,
        offset: u64,
        data: &[u8],
        flags: WriteFlags,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyWrite,
    ) {
        if let Some(OpenHandle::File { writer: Some(writer), .. }) =
            self.handles.open.lock().get_mut(&handle.0)
        {
            *writer = request.pid();
        }
        let length = u32::try_from(data.len()).unwrap_or(u32::MAX);
        // The bytes are copied only if the write has to wait for an upload of its file.
        if let Some(written) = self.drive.write(number.0, offset, data).now_or_never() {
            return replies::written(reply, written.map(|()| length));
        }
        // The kernel does not repeat the write of a mapped page, so that must not be interrupted.
        let thread = if flags.contains(WriteFlags::FUSE_WRITE_CACHE) { NO_THREAD } else { request.pid() };
        let bytes = data.to_vec();
        self.run(thread, |drive| async move {
            replies::written(reply, drive.write(number.0, offset, &bytes).await.map(|()| length))
        });
    }

    fn copy_file_range(
        &self,
        request: &Request,
        from: INodeNo,
        _: FileHandle,
        from_offset: u64,
        to: INodeNo,
        handle: FileHandle,
        to_offset: u64,
        length: u64,
        _: CopyFileRangeFlags,
        reply: ReplyWrite,
    ) {
        if from_offset != to_offset {
            // Unlike `ENOSYS`, this does not keep the kernel from asking again.
            return reply.error(Errno::EOPNOTSUPP);
        }
        // The kernel syncs after a write, but not after a copy.
        let mut must_sync = self.drive.mode == WriteMode::Sync;
        if let Some(OpenHandle::File { writer: Some(writer), is_sync, .. }) =
            self.handles.open.lock().get_mut(&handle.0)
        {
            *writer = request.pid();
            must_sync |= *is_sync;
        }
        self.run(request.pid(), |drive| async move {
            let copy = async {
                let copied = drive.copy(from.0, to.0, to_offset, length).await?;
                if must_sync {
                    drive.flush(to.0).await?;
                }
                Ok(copied)
            };
            replies::written(reply, copy.await);
        });
    }

    fn flush(&self, request: &Request, number: INodeNo, handle: FileHandle, _: LockOwner, reply: ReplyEmpty) {
        let writer = self.handles.writer(handle);
        let closer = request.pid();
        self.run(closer, |drive| async move {
            let closed = match writer {
                Some(writer) => drive.close(number.0, closer, writer).await,
                // A reader's close must not publish what another program is still writing.
                None => {
                    drive.close_reader(number.0).await;
                    Ok(())
                }
            };
            // Many programs take `EINTR` from `close` for success.
            replies::done(
                reply,
                closed.map_err(|error| if error == Errno::EINTR { Errno::EIO } else { error }),
            );
        });
    }

    fn fsync(&self, request: &Request, number: INodeNo, _: FileHandle, _: bool, reply: ReplyEmpty) {
        self.run(request.pid(), |drive| async move { replies::done(reply, drive.flush(number.0).await) });
    }

    fn release(
        &self,
        _: &Request,
        number: INodeNo,
        handle: FileHandle,
        _: OpenFlags,
        _: Option<LockOwner>,
        _: bool,
        reply: ReplyEmpty,
    ) {
        let closed = self.handles.open.lock().remove(&handle.0);
        if let Some(OpenHandle::File { writer: Some(_), .. }) = closed {
            self.run(NO_THREAD, |drive| async move { drive.release(number.0).await });
        }
        // No program waits for this reply, but the kernel limits the number of background requests.
        reply.ok();
    }

    fn opendir(&self, _: &Request, _: INodeNo, _: OpenFlags, reply: ReplyOpen) {
        reply.opened(self.handles.add(OpenHandle::Folder(Arc::default())), FopenFlags::empty());
    }

    fn readdirplus(
        &self,
        request: &Request,
        number: INodeNo,
        handle: FileHandle,
        offset: u64,
        mut reply: ReplyDirectoryPlus,
    ) {
        let listing = match self.handles.open.lock().get(&handle.0) {
            Some(OpenHandle::Folder(listing)) => Arc::clone(listing),
            _ => return reply.error(Errno::EBADF),
        };
        let thread = request.pid();
        self.run(thread, |drive| async move {
            let add = |FolderEntry { name, attributes, ttl, next }: FolderEntry<'_>| {
                reply.add(attributes.ino, next, name, &ttl, &attributes, Generation(0))
            };
            match drive.list(number.0, thread, &mut *listing.lock().await, offset, add).await {
                Ok(()) => reply.ok(),
                Err(error) => reply.error(error),
            }
        });
    }

    fn releasedir(&self, _: &Request, _: INodeNo, handle: FileHandle, _: OpenFlags, reply: ReplyEmpty) {
        self.handles.open.lock().remove(&handle.0);
        reply.ok();
    }

    fn fsyncdir(&self, request: &Request, number: INodeNo, _: FileHandle, _: bool, reply: ReplyEmpty) {
        self.run(
            request.pid(),
            |drive| async move { replies::done(reply, drive.sync_folder(number.0).await) },
        );
    }

    fn statfs(&self, request: &Request, _: INodeNo, reply: ReplyStatfs) {
        self.run(request.pid(), |drive| async move {
            let space = deadline::limit(Duration::ZERO, drive.store.space().map(Ok)).await;
            replies::space(reply, space.ok().flatten());
        });
    }
}
