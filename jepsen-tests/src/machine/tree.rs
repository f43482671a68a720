//! A file system in memory that knows what was synced.
//!
//! A file has the bytes that programs see, and those that survive a power cut. A directory has its names in
//! both ways. A sync of a file makes its bytes durable, and a sync of a directory the changes of its names:
//! that is what POSIX says, and no more. When power is lost, each unsynced block survives by chance, so a
//! write of several blocks may be torn. Of the unsynced changes of names, those up to some moment survive, as
//! with a journal.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::{OsStr, OsString};

use rand::RngExt as _;
use rand::rngs::SmallRng;

/// Size of a block, which survives as a whole or not at all, bytes.
pub const BLOCK_BYTES: usize = 512;
/// The top directory.
pub const ROOT: u64 = 1;

/// Why an operation was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// There is no such name or file.
    Missing,
    /// The name is taken.
    Taken,
    /// The directory holds something.
    NotEmpty,
    /// It is a file and not a directory, or the other way round.
    WrongKind,
    /// The disk is full.
    NoSpace,
    /// The disk is broken.
    Broken,
}

type Names = BTreeMap<OsString, u64>;

/// A file or a directory.
#[derive(Debug, Default)]
struct Inode {
    /// The names that programs see, and those that survive. `None`: this is a file.
    names: Option<(Names, Names)>,
    visible: Vec<u8>,
    durable: Vec<u8>,
    dirty: BTreeSet<usize>,
    open: u64,
    /// The space that it takes: its length, or more if that was allocated in advance.
    allocated_bytes: u64,
}

/// Names that change together: directory, name, and the new inode, if any.
type Change = Vec<(u64, OsString, Option<u64>)>;

/// The file system of one machine.
#[derive(Debug)]
pub struct FileTree {
    inodes: BTreeMap<u64, Inode>,
    next: u64,
    /// Changes of names that were not synced, in order.
    pending: Vec<Change>,
    /// What files may still grow by. Files that shrink or are removed add to it. `None`: any amount.
    pub free_bytes: Option<u64>,
    /// The next sync fails, and what it was to sync is lost with the power.
    pub next_sync_fails: bool,
    /// Syncs that failed.
    pub syncs_failed: u64,
}

impl Default for FileTree {
    fn default() -> Self {
        let root = Inode { names: Some(Default::default()), ..Inode::default() };
        let inodes = BTreeMap::from([(ROOT, root)]);
        Self {
            inodes,
            next: ROOT + 1,
            pending: Vec::new(),
            free_bytes: None,
            next_sync_fails: false,
            syncs_failed: 0,
        }
    }
}

impl FileTree {
    fn inode(&self, id: u64) -> Result<&Inode, Refusal> {
        self.inodes.get(&id).ok_or(Refusal::Missing)
    }

    fn inode_mut(&mut self, id: u64) -> Result<&mut Inode, Refusal> {
        self.inodes.get_mut(&id).ok_or(Refusal::Missing)
    }

    fn names(&self, directory: u64) -> Result<&Names, Refusal> {
        self.inode(directory)?.names.as_ref().map(|(seen, _)| seen).ok_or(Refusal::WrongKind)
    }

    /// Finds the inode of a name.
    ///
    /// # Errors
    /// [`Refusal::Missing`].
    pub fn lookup(&self, directory: u64, name: &OsStr) -> Result<u64, Refusal> {
        self.names(directory)?.get(name).copied().ok_or(Refusal::Missing)
    }

    /// All names of a directory.
    ///
    /// # Errors
    /// When it is not a directory.
    pub fn list(&self, directory: u64) -> Result<Vec<(OsString, u64)>, Refusal> {
        Ok(self.names(directory)?.iter().map(|(name, id)| (name.clone(), *id)).collect())
    }

    /// Whether it is a directory, and the length of the file.
    ///
    /// # Errors
    /// When there is none.
    pub fn metadata(&self, id: u64) -> Result<(bool, u64), Refusal> {
        let inode = self.inode(id)?;
        Ok((inode.names.is_some(), inode.visible.len() as u64))
    }

    fn change(&mut self, change: Change) {
        for (directory, name, to) in &change {
            let Some((seen, _)) = self.inodes.get_mut(directory).and_then(|inode| inode.names.as_mut())
            else {
                continue;
            };
            match to {
                Some(id) => seen.insert(name.clone(), *id),
                None => seen.remove(name),
            };
        }
        self.pending.push(change);
    }

    /// Makes a file or a directory.
    ///
    /// # Errors
    /// When the name is taken.
    pub fn make(&mut self, directory: u64, name: &OsStr, is_directory: bool) -> Result<u64, Refusal> {
        if self.names(directory)?.contains_key(name) {
            return Err(Refusal::Taken);
        }
        let id = self.next;
        self.next += 1;
        let names = is_directory.then(Default::default);
        self.inodes.insert(id, Inode { names, ..Inode::default() });
        self.change(vec![(directory, name.to_owned(), Some(id))]);
        Ok(id)
    }

    /// Gives a file another name.
    ///
    /// # Errors
    /// When the name is taken, or there is no such file.
    pub fn link(&mut self, id: u64, directory: u64, name: &OsStr) -> Result<(), Refusal> {
        self.inode(id)?;
        if self.names(directory)?.contains_key(name) {
            return Err(Refusal::Taken);
        }
        self.change(vec![(directory, name.to_owned(), Some(id))]);
        Ok(())
    }

    /// How many names of a file programs see.
    pub fn link_count(&self, id: u64) -> u32 {
        let directories = self.inodes.values().filter_map(|inode| inode.names.as_ref());
        directories.flat_map(|(seen, _)| seen.values()).filter(|named| **named == id).count() as u32
    }

    /// Removes a name.
    ///
    /// # Errors
    /// When there is no such name, when it is of the other kind, or when it is a directory that is not empty.
    pub fn remove(&mut self, directory: u64, name: &OsStr, is_directory: bool) -> Result<(), Refusal> {
        let id = self.lookup(directory, name)?;
        match &self.inode(id)?.names {
            Some((seen, _)) if is_directory && !seen.is_empty() => return Err(Refusal::NotEmpty),
            names if names.is_some() != is_directory => return Err(Refusal::WrongKind),
            _ => {}
        }
        if self.link_count(id) == 1 {
            self.release(id, 0)?;
        }
        self.change(vec![(directory, name.to_owned(), None)]);
        Ok(())
    }

    /// Renames a file or directory, and replaces what had the new name. After a power cut both changes have
    /// happened, or neither.
    ///
    /// # Errors
    /// When there is nothing of that name.
    pub fn rename(&mut self, from: (u64, &OsStr), to: (u64, &OsStr)) -> Result<(), Refusal> {
        let id = self.lookup(from.0, from.1)?;
        self.names(to.0)?;
        if from != to {
            self.change(vec![(from.0, from.1.to_owned(), None), (to.0, to.1.to_owned(), Some(id))]);
        }
        Ok(())
    }

    /// Bytes as programs see them; fewer at the end of the file.
    ///
    /// # Errors
    /// When there is no such file.
    pub fn read(&self, id: u64, offset: u64, length: usize) -> Result<&[u8], Refusal> {
        let seen = &self.inode(id)?.visible;
        let begin = (offset as usize).min(seen.len());
        Ok(&seen[begin..begin.saturating_add(length).min(seen.len())])
    }

    /// Writes bytes. The file grows if need be.
    ///
    /// # Errors
    /// [`Refusal::NoSpace`] when a full disk would have to hold more.
    pub fn write(&mut self, id: u64, offset: u64, bytes: &[u8]) -> Result<(), Refusal> {
        self.allocate(id, offset + bytes.len() as u64)?;
        let inode = self.inode_mut(id)?;
        let (begin, end) = (offset as usize, offset as usize + bytes.len());
        if end > inode.visible.len() {
            resize(&mut inode.visible, end);
        }
        inode.visible[begin..end].copy_from_slice(bytes);
        inode.dirty.extend(begin / BLOCK_BYTES..end.div_ceil(BLOCK_BYTES));
        Ok(())
    }

    /// Truncates a file, or extends it with zeros.
    ///
    /// # Errors
    /// As [`FileTree::write`].
    pub fn set_length(&mut self, id: u64, length: u64) -> Result<(), Refusal> {
        self.allocate(id, length)?;
        self.release(id, length)?;
        let inode = self.inode_mut(id)?;
        let (before, after) = (inode.visible.len(), length as usize);
        resize(&mut inode.visible, after);
        // What is cut off and grows again are zeros, not what was there.
        let stale_end = before.max(after).min(inode.durable.len());
        inode.dirty.extend(before.min(after) / BLOCK_BYTES..stale_end.div_ceil(BLOCK_BYTES));
        Ok(())
    }

    /// Takes space for the first `bytes` of a file, without changing its length. Writes there succeed on a
    /// full disk.
    ///
    /// # Errors
    /// As [`FileTree::write`].
    pub fn allocate(&mut self, id: u64, bytes: u64) -> Result<(), Refusal> {
        let more = bytes.saturating_sub(self.inode(id)?.allocated_bytes);
        if let Some(free_bytes) = &mut self.free_bytes {
            *free_bytes = free_bytes.checked_sub(more).ok_or(Refusal::NoSpace)?;
        }
        self.inode_mut(id)?.allocated_bytes += more;
        Ok(())
    }

    /// Gives the space back that a file has beyond `bytes`.
    fn release(&mut self, id: u64, bytes: u64) -> Result<(), Refusal> {
        let inode = self.inode_mut(id)?;
        let less = inode.allocated_bytes.saturating_sub(bytes);
        inode.allocated_bytes -= less;
        self.free_bytes = self.free_bytes.map(|free_bytes| free_bytes + less);
        Ok(())
    }

    /// Makes the bytes of a file, or the changes of a directory's names, durable.
    ///
    /// # Errors
    /// [`Refusal::Broken`] once after [`FileTree::next_sync_fails`] was set. A later sync succeeds, and syncs
    /// nothing of what this one lost.
    pub fn sync(&mut self, id: u64) -> Result<(), Refusal> {
        if self.inode(id)?.names.is_some() {
            self.sync_names(id);
            self.forget_unreachable();
            return Ok(());
        }
        if std::mem::take(&mut self.next_sync_fails) {
            self.syncs_failed += 1;
            self.inode_mut(id)?.dirty.clear();
            return Err(Refusal::Broken);
        }
        let inode = self.inode_mut(id)?;
        resize(&mut inode.durable, inode.visible.len());
        for block in std::mem::take(&mut inode.dirty) {
            make_block_durable(inode, block);
        }
        Ok(())
    }

    fn sync_names(&mut self, directory: u64) {
        let pending = std::mem::take(&mut self.pending);
        for change in pending {
            if change.iter().any(|(changed, ..)| *changed == directory) {
                self.make_change_durable(&change);
            } else {
                self.pending.push(change);
            }
        }
    }

    fn make_change_durable(&mut self, change: &Change) {
        for (directory, name, to) in change {
            let Some((_, durable)) = self.inodes.get_mut(directory).and_then(|inode| inode.names.as_mut())
            else {
                continue;
            };
            match to {
                Some(id) => durable.insert(name.clone(), *id),
                None => durable.remove(name),
            };
        }
    }

    /// Notes that a program has opened the file.
    pub fn opened(&mut self, id: u64) {
        if let Ok(inode) = self.inode_mut(id) {
            inode.open += 1;
        }
    }

    /// Notes that a program has closed it.
    pub fn closed(&mut self, id: u64) {
        if let Ok(inode) = self.inode_mut(id) {
            inode.open = inode.open.saturating_sub(1);
        }
    }

    fn forget_unreachable(&mut self) {
        let mut reached = BTreeSet::from([ROOT]);
        let mut next: Vec<u64> = vec![ROOT];
        next.extend(self.pending.iter().flatten().filter_map(|(_, _, to)| *to));
        next.extend(self.inodes.iter().filter(|(_, inode)| inode.open > 0).map(|(id, _)| *id));
        while let Some(id) = next.pop() {
            reached.insert(id);
            if let Some((seen, durable)) = self.inodes.get(&id).and_then(|inode| inode.names.as_ref()) {
                next.extend(seen.values().chain(durable.values()).filter(|id| !reached.contains(id)));
            }
        }
        self.inodes.retain(|id, _| reached.contains(id));
    }

    /// Cuts the power. Data that was not synced survives by chance. Returns the number of lost blocks.
    pub fn power_cut(&mut self, random: &mut SmallRng) -> usize {
        // None, all, or some of it: a crash right after a sync is as likely as one with much in the cache.
        let survivors_percent = [0, 50, 90, 100][random.random_range(0..4)];
        let pending = std::mem::take(&mut self.pending);
        let kept = if pending.is_empty() { 0 } else { random.random_range(0..=pending.len()) };
        for change in &pending[..kept] {
            self.make_change_durable(change);
        }
        let mut lost = 0;
        for inode in self.inodes.values_mut() {
            inode.open = 0;
            if let Some((seen, durable)) = &mut inode.names {
                seen.clone_from(durable);
                continue;
            }
            let survives = |random: &mut SmallRng| random.random_range(0..100) < survivors_percent;
            if inode.visible.len() != inode.durable.len() && survives(random) {
                resize(&mut inode.durable, inode.visible.len());
            }
            for block in std::mem::take(&mut inode.dirty) {
                if survives(random) {
                    make_block_durable(inode, block);
                } else {
                    lost += 1;
                }
            }
            inode.visible.clone_from(&inode.durable);
            inode.allocated_bytes = inode.visible.len() as u64;
        }
        self.next_sync_fails = false;
        self.free_bytes = None;
        self.forget_unreachable();
        lost
    }
}

/// Cuts bytes, or adds zeros. In a build without optimisation, `Vec::resize` would stall the disk for a
/// node's reserve of 64 MiB.
fn resize(bytes: &mut Vec<u8>, length: usize) {
    match length.checked_sub(bytes.len()) {
        Some(more) => bytes.extend_from_slice(&vec![0; more]),
        None => bytes.truncate(length),
    }
}

/// Makes a block durable, as far as the durable length of the file reaches.
fn make_block_durable(inode: &mut Inode, block: usize) {
    let begin = block * BLOCK_BYTES;
    let end = (begin + BLOCK_BYTES).min(inode.visible.len()).min(inode.durable.len());
    if begin < end {
        inode.durable[begin..end].copy_from_slice(&inode.visible[begin..end]);
    }
}

#[cfg(test)]
mod tests;
