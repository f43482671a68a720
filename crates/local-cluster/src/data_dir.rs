//! The data directory of a local cluster: either persistent, or temporary and removed however its owner
//! exits.
//!
//! A killed process cannot clean up. So a shell process, the *janitor*, reads from a pipe that the owner and
//! its nodes hold open, and removes the directory once the last of them has exited. If the janitor is killed
//! too, the next process that creates a temporary directory removes what is left.

use std::fs::{self, DirBuilder, File, TryLockError};
use std::io::{self, PipeWriter};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Weak};

use ring::rand::{SystemRandom, generate};

use crate::Error;

/// A temporary directory's name is this and [`NAME_DIGITS`] hexadecimal digits.
const NAME_PREFIX: &str = "phalanx-tmp-";
const NAME_DIGITS: usize = 16;
/// Entries of the system's temporary directory that are searched for abandoned ones.
const SWEPT_ENTRIES_MAX: usize = 50_000;
/// The janitor's script. It ignores the signals that supervisors send to a whole process tree. `command -p`
/// does not depend on `PATH`.
const JANITOR_SCRIPT: &str =
    r#"trap '' HUP INT QUIT TERM; while read -r line; do :; done; command -p rm -rf -- "$1""#;

/// A directory that one cluster has to itself. Drop the cluster first: this waits for its nodes to end.
#[derive(Debug)]
pub struct DataDir {
    path: PathBuf,
    is_temporary: bool,
    janitor: Option<Janitor>,
    _lock: File,
}

#[derive(Debug)]
struct Janitor {
    process: Child,
    pipe: Arc<PipeWriter>,
}

impl DataDir {
    /// Uses the directory `kept`, and creates it if necessary. With `None`, creates a temporary directory.
    ///
    /// # Errors
    /// It cannot be created, or another cluster uses it.
    pub fn new(kept: Option<&Path>) -> Result<Self, Error> {
        let path = kept.map_or_else(std::env::temp_dir, Path::to_owned);
        let opened = if kept.is_some() { Self::kept(&path) } else { Self::temporary(&path) };
        opened.map_err(|source| Error::File { path, source })
    }

    /// Its absolute path.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The pipe that nodes must hold open, for
    /// [`ClusterOptions::janitor_pipe`](crate::ClusterOptions::janitor_pipe).
    #[must_use]
    pub fn janitor_pipe(&self) -> Weak<PipeWriter> {
        self.janitor.as_ref().map_or_else(Weak::new, |janitor| Arc::downgrade(&janitor.pipe))
    }

    fn kept(path: &Path) -> io::Result<Self> {
        if has_temporary_name(path) {
            return Err(io::Error::other("a directory of that name counts as temporary: rename it first"));
        }
        DirBuilder::new().recursive(true).mode(0o755).create(path)?;
        Ok(Self { path: path.canonicalize()?, is_temporary: false, janitor: None, _lock: lock(path)? })
    }

    fn temporary(parent: &Path) -> io::Result<Self> {
        let random = generate(&SystemRandom::new()).map_err(|_| io::Error::other("no random numbers"))?;
        let number = u64::from_le_bytes(random.expose());
        let path = parent.canonicalize()?.join(format!("{NAME_PREFIX}{number:0NAME_DIGITS$x}"));
        // Start the janitor first, so that the directory never exists without it. A container image may have
        // no shell.
        let janitor = Janitor::spawn(&path).ok();
        DirBuilder::new().mode(0o700).create(&path)?;
        let lock = lock(&path)?;
        remove_abandoned(parent, lock.metadata()?.uid());
        Ok(Self { path, is_temporary: true, janitor, _lock: lock })
    }
}

impl Drop for DataDir {
    fn drop(&mut self) {
        if let Some(Janitor { mut process, pipe }) = self.janitor.take() {
            drop(pipe);
            let _ = process.wait();
        }
        if self.is_temporary {
            // Usually the janitor has done it.
            let _ = fs::remove_dir_all(&self.path);
        }
    }
}

impl Janitor {
    fn spawn(dir: &Path) -> io::Result<Self> {
        let (reader, writer) = io::pipe()?;
        let mut command = Command::new("/bin/sh");
        command.args(["-c", JANITOR_SCRIPT, "janitor"]).arg(dir).env_clear();
        command.stdin(reader).stdout(Stdio::null()).stderr(Stdio::null());
        // It must survive a kill of its owner's process group.
        let process = command.process_group(0).spawn()?;
        Ok(Self { process, pipe: Arc::new(writer) })
    }
}

fn lock(dir: &Path) -> io::Result<File> {
    let file = File::open(dir)?;
    match file.try_lock() {
        Err(TryLockError::WouldBlock) => Err(io::Error::other("another cluster is running in it")),
        // Some network file systems cannot lock a directory. Each node still locks its own data.
        Ok(()) | Err(TryLockError::Error(_)) => Ok(file),
    }
}

fn remove_abandoned(parent: &Path, user: u32) {
    let Ok(entries) = fs::read_dir(parent) else { return };
    for entry in entries.take(SWEPT_ENTRIES_MAX).flatten() {
        if is_abandoned(&entry, user).unwrap_or(false) {
            // Another start may be removing it, too.
            let _ = fs::remove_dir_all(entry.path());
        }
    }
}

fn has_temporary_name(path: &Path) -> bool {
    let digits =
        path.file_name().and_then(|name| name.to_str()?.strip_prefix(NAME_PREFIX)).unwrap_or_default();
    digits.len() == NAME_DIGITS && digits.bytes().all(|digit| digit.is_ascii_hexdigit())
}

fn is_abandoned(entry: &fs::DirEntry, user: u32) -> io::Result<bool> {
    if !has_temporary_name(&entry.path()) {
        return Ok(false);
    }
    let metadata = entry.metadata()?;
    if !metadata.is_dir() || metadata.uid() != user {
        return Ok(false);
    }
    // The owner of an empty one may be just about to lock it.
    let was_used = fs::read_dir(entry.path())?.next().is_some();
    Ok(was_used && File::open(entry.path())?.try_lock().is_ok())
}
