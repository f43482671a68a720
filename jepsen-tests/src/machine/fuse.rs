//! [`FileTree`] as a mounted file system.

use std::ffi::OsStr;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use fuser::{
    BackgroundSession, Config, Errno, FallocateFlags, FileAttr, FileHandle, FileType, Filesystem, FopenFlags,
    Generation, INodeNo, LockOwner, Mode, MountOption, OpenFlags, Owner, RenameFlags, ReplyAttr, ReplyCreate,
    ReplyData, ReplyDirectory, ReplyEmpty, ReplyEntry, ReplyOpen, ReplyStatfs, ReplyWrite, Request,
    SecurityContext, SetAttr, WriteFlags,
};
use parking_lot::Mutex;

use super::pace::{DiskSpeed, Pace};
use super::tree::{FileTree, ROOT, Refusal};

/// How long the kernel may cache names and attributes.
const CACHE_TTL: Duration = Duration::ZERO;
/// Block of `statfs`, bytes.
const BLOCK_BYTES: u32 = 4_096;
/// Size of the disk, in blocks: 4 GiB.
const BLOCKS: u64 = 1 << 20;

/// Whether the kernel keeps the bytes of files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PageCache {
    /// After a power cut, programs see at once what survived.
    Off,
    /// For programs that map files into memory. Such a disk cannot lose power.
    WriteThrough,
}

/// A mounted disk. Dropping it unmounts it.
pub struct Disk {
    /// The files on it.
    pub tree: Arc<Mutex<FileTree>>,
    pace: Arc<Pace>,
    hang: Arc<Hang>,
    _session: BackgroundSession,
}

/// A write or sync, with its answer.
type Operation = Box<dyn FnOnce() + Send>;

/// Holds writes and syncs back, as a frozen file system does. Reads go on, as they would from a page cache.
#[derive(Default)]
struct Hang {
    /// At most one for each thread of the node. `None`: the disk works.
    waiting: Mutex<Option<Vec<Operation>>>,
}

impl Hang {
    fn run_or_hold(&self, operation: impl FnOnce() + Send + 'static) {
        if let Some(waiting) = &mut *self.waiting.lock() {
            return waiting.push(Box::new(operation));
        }
        operation();
    }
}

impl Disk {
    /// An empty disk, mounted on a directory.
    ///
    /// # Errors
    /// When the kernel refuses.
    pub fn mount(directory: &Path, cache: PageCache) -> io::Result<Self> {
        let tree = Arc::new(Mutex::new(FileTree::default()));
        let pace = Arc::new(Pace::default());
        let hang = Arc::new(Hang::default());
        let mut config = Config::default();
        config.mount_options = vec![MountOption::FSName("phalanx-jepsen".to_owned())];
        let open_flags = match cache {
            PageCache::Off => FopenFlags::FOPEN_DIRECT_IO,
            PageCache::WriteThrough => FopenFlags::empty(),
        };
        let mounted = Mounted { tree: tree.clone(), pace: pace.clone(), hang: hang.clone(), open_flags };
        let session = fuser::spawn_mount(mounted, directory, &config)?;
        Ok(Self { tree, pace, hang, _session: session })
    }

    /// Sets the speed of the writes and syncs that begin from now on.
    pub fn slow_down(&self, speed: DiskSpeed) {
        self.pace.set(speed);
    }

    /// From now on no write or sync ends.
    pub fn hang(&self) {
        self.hang.waiting.lock().get_or_insert_default();
    }

    /// Ends a hang, and carries out what has waited.
    pub fn resume(&self) {
        let waiting = self.hang.waiting.lock().take();
        waiting.into_iter().flatten().for_each(|operation| operation());
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        // A process that waits for an answer cannot even be killed.
        self.resume();
    }
}

struct Mounted {
    hang: Arc<Hang>,
    tree: Arc<Mutex<FileTree>>,
    pace: Arc<Pace>,
    open_flags: FopenFlags,
}

fn errno(refusal: Refusal) -> Errno {
    match refusal {
        Refusal::Missing => Errno::ENOENT,
        Refusal::Taken => Errno::EEXIST,
        Refusal::NotEmpty => Errno::ENOTEMPTY,
        Refusal::WrongKind => Errno::ENOTDIR,
        Refusal::NoSpace => Errno::ENOSPC,
        Refusal::Broken => Errno::EIO,
    }
}

fn kind(is_directory: bool) -> FileType {
    if is_directory { FileType::Directory } else { FileType::RegularFile }
}

fn attributes(tree: &FileTree, id: u64) -> Result<FileAttr, Refusal> {
    let (is_directory, size) = tree.metadata(id)?;
    let now = SystemTime::now().max(UNIX_EPOCH);
    Ok(FileAttr {
        ino: INodeNo(id),
        size,
        blocks: size.div_ceil(512),
        atime: now,
        mtime: now,
        ctime: now,
        crtime: now,
        kind: kind(is_directory),
        perm: if is_directory { 0o755 } else { 0o644 },
        nlink: tree.link_count(id).max(1),
        uid: 0,
        gid: 0,
        rdev: 0,
        blksize: BLOCK_BYTES,
        flags: 0,
    })
}

/// Answers with a value, or with why there is none.
macro_rules! answer {
    ($reply:ident, $result:expr, $ok:expr) => {
        match $result {
            Ok(value) => $ok(value),
            Err(refusal) => $reply.error(errno(refusal)),
        }
    };
}

impl Mounted {
    /// Carries a write or sync out after a delay, in which the disk serves other requests.
    fn run_after(&self, delay: Duration, operation: impl FnOnce() + Send + 'static) {
        if delay.is_zero() {
            return self.hang.run_or_hold(operation);
        }
        let hang = self.hang.clone();
        // The caller waits for the answer, so there is at most one such thread for each thread of the node.
        std::thread::spawn(move || {
            std::thread::sleep(delay);
            hang.run_or_hold(operation);
        });
    }

    fn sync(&self, id: u64, reply: ReplyEmpty) {
        let tree = self.tree.clone();
        self.run_after(self.pace.sync_delay(), move || answer!(reply, tree.lock().sync(id), |()| reply.ok()));
    }

    fn entry(&self, id: Result<u64, Refusal>, reply: ReplyEntry) {
        let tree = self.tree.lock();
        let attributes = id.and_then(|id| attributes(&tree, id));
        answer!(reply, attributes, |attributes| reply.entry(&CACHE_TTL, &attributes, Generation(0)));
    }
}

impl Filesystem for Mounted {
    fn lookup(&self, _: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEntry) {
        let found = self.tree.lock().lookup(parent.0, name);
        self.entry(found, reply);
    }

    fn getattr(&self, _: &Request, ino: INodeNo, _: Option<FileHandle>, reply: ReplyAttr) {
        let attributes = attributes(&self.tree.lock(), ino.0);
        answer!(reply, attributes, |attributes| reply.attr(&CACHE_TTL, &attributes));
    }

    fn setattr(
        &self,
        _: &Request,
        ino: INodeNo,
        change: SetAttr,
        _fh: Option<FileHandle>,
        _kill_suid_gid: bool,
        reply: ReplyAttr,
    ) {
        let mut tree = self.tree.lock();
        let cut = change.size.map_or(Ok(()), |size| tree.set_length(ino.0, size));
        let attributes = cut.and_then(|()| attributes(&tree, ino.0));
        answer!(reply, attributes, |attributes| reply.attr(&CACHE_TTL, &attributes));
    }

    fn mkdir(
        &self,
        _: &Request,
        parent: INodeNo,
        name: &OsStr,
        _mode: Mode,
        _umask: Mode,
        _: Owner,
        _: &[SecurityContext<'_>],
        reply: ReplyEntry,
    ) {
        let made = self.tree.lock().make(parent.0, name, true);
        self.entry(made, reply);
    }

    fn link(&self, _: &Request, ino: INodeNo, newparent: INodeNo, newname: &OsStr, reply: ReplyEntry) {
        let linked = self.tree.lock().link(ino.0, newparent.0, newname);
        self.entry(linked.map(|()| ino.0), reply);
    }

    fn unlink(&self, _: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        answer!(reply, self.tree.lock().remove(parent.0, name, false), |()| reply.ok());
    }

    fn rmdir(&self, _: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        answer!(reply, self.tree.lock().remove(parent.0, name, true), |()| reply.ok());
    }

    fn rename(
        &self,
        _: &Request,
        parent: INodeNo,
        name: &OsStr,
        newparent: INodeNo,
        newname: &OsStr,
        _flags: RenameFlags,
        _: Option<Owner>,
        reply: ReplyEmpty,
    ) {
        let renamed = self.tree.lock().rename((parent.0, name), (newparent.0, newname));
        answer!(reply, renamed, |()| reply.ok());
    }

    fn open(&self, _: &Request, ino: INodeNo, _flags: OpenFlags, _kill_suid_gid: bool, reply: ReplyOpen) {
        self.tree.lock().opened(ino.0);
        reply.opened(FileHandle(0), self.open_flags);
    }

    fn create(
        &self,
        _: &Request,
        parent: INodeNo,
        name: &OsStr,
        _mode: Mode,
        _umask: Mode,
        _flags: OpenFlags,
        _kill_suid_gid: bool,
        _: Owner,
        _: &[SecurityContext<'_>],
        reply: ReplyCreate,
    ) {
        let mut tree = self.tree.lock();
        let made = tree.make(parent.0, name, false);
        if let Ok(id) = made {
            tree.opened(id);
        }
        let attributes = made.and_then(|id| attributes(&tree, id));
        answer!(reply, attributes, |attributes| reply.created(
            &CACHE_TTL,
            &attributes,
            Generation(0),
            FileHandle(0),
            self.open_flags
        ));
    }

    fn read(
        &self,
        _: &Request,
        ino: INodeNo,
        _fh: FileHandle,
        offset: u64,
        size: u32,
        _flags: OpenFlags,
        _lock_owner: Option<LockOwner>,
        reply: ReplyData,
    ) {
        let tree = self.tree.lock();
        answer!(reply, tree.read(ino.0, offset, size as usize), |bytes| reply.data(bytes));
    }

    fn write(
        &self,
        _: &Request,
        ino: INodeNo,
        _fh: FileHandle,
        offset: u64,
        data: &[u8],
        _write_flags: WriteFlags,
        _flags: OpenFlags,
        _lock_owner: Option<LockOwner>,
        reply: ReplyWrite,
    ) {
        let (tree, data) = (self.tree.clone(), data.to_vec());
        self.run_after(self.pace.write_delay(Instant::now(), data.len()), move || {
            let written = tree.lock().write(ino.0, offset, &data);
            answer!(reply, written, |()| reply.written(data.len() as u32));
        });
    }

    fn fallocate(
        &self,
        _: &Request,
        ino: INodeNo,
        _fh: FileHandle,
        offset: u64,
        length: u64,
        mode: FallocateFlags,
        reply: ReplyEmpty,
    ) {
        let mut tree = self.tree.lock();
        let end = offset + length;
        let allocated = match mode {
            FallocateFlags::FALLOC_FL_KEEP_SIZE => tree.allocate(ino.0, end),
            flags if flags.is_empty() => {
                tree.metadata(ino.0).and_then(|(_, before)| tree.set_length(ino.0, end.max(before)))
            }
            _ => return reply.error(Errno::EOPNOTSUPP),
        };
        answer!(reply, allocated, |()| reply.ok());
    }

    fn flush(&self, _: &Request, _: INodeNo, _: FileHandle, _: LockOwner, reply: ReplyEmpty) {
        reply.ok();
    }

    fn release(
        &self,
        _: &Request,
        ino: INodeNo,
        _fh: FileHandle,
        _flags: OpenFlags,
        _lock_owner: Option<LockOwner>,
        _flush: bool,
        reply: ReplyEmpty,
    ) {
        self.tree.lock().closed(ino.0);
        reply.ok();
    }

    fn fsync(&self, _: &Request, ino: INodeNo, _: FileHandle, _datasync: bool, reply: ReplyEmpty) {
        self.sync(ino.0, reply);
    }

    fn fsyncdir(&self, _: &Request, ino: INodeNo, _: FileHandle, _datasync: bool, reply: ReplyEmpty) {
        self.sync(ino.0, reply);
    }

    fn readdir(&self, _: &Request, ino: INodeNo, _: FileHandle, offset: u64, mut reply: ReplyDirectory) {
        let tree = self.tree.lock();
        let names = match tree.list(ino.0) {
            Ok(names) => names,
            Err(refusal) => return reply.error(errno(refusal)),
        };
        let own = [(".".into(), ino.0), ("..".into(), ROOT)];
        for (place, (name, id)) in own.into_iter().chain(names).enumerate().skip(offset as usize) {
            let is_directory = tree.metadata(id).is_ok_and(|(is_directory, _)| is_directory);
            if reply.add(INodeNo(id), place as u64 + 1, kind(is_directory), name) {
                break;
            }
        }
        reply.ok();
    }

    fn statfs(&self, _: &Request, _: INodeNo, reply: ReplyStatfs) {
        let free = self.tree.lock().free_bytes.map_or(BLOCKS / 2, |bytes| bytes / u64::from(BLOCK_BYTES));
        reply.statfs(BLOCKS, free, free, BLOCKS, BLOCKS, BLOCK_BYTES, 255, BLOCK_BYTES);
    }
}
