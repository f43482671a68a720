//! Flips bits in the files of a node that runs. Its files come and go meanwhile.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use rand::RngExt as _;
use rand::rngs::SmallRng;

use super::{files_below, unless_gone};

/// A kind of file in a data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileKind {
    /// The files of the value log.
    Values,
    /// The files of sled or redb.
    Engine,
    /// The segments of the log.
    Log,
    /// One of the two copies of the node's identity.
    Identity,
}

impl FileKind {
    /// `path` is relative to the data directory.
    fn includes(self, path: &Path) -> bool {
        let path = path.to_string_lossy();
        // A node does not use what it has set aside.
        !path.contains(".damaged-")
            && match self {
                Self::Values => path.ends_with(".values"),
                Self::Engine => path.contains("/store-"),
                Self::Log => path.ends_with(".seg"),
                Self::Identity => path == "identity",
            }
    }
}

/// The files of one kind in a data directory.
pub struct StoredFiles<'a> {
    /// The data directory.
    pub dir: &'a Path,
    /// Which of its files.
    pub kind: FileKind,
}

impl StoredFiles<'_> {
    /// Each file with its bytes.
    ///
    /// # Errors
    /// When one cannot be read.
    pub fn read(&self) -> io::Result<Vec<(PathBuf, Vec<u8>)>> {
        let mut paths = Vec::new();
        files_below(self.dir, &mut paths)?;
        paths.retain(|path| path.strip_prefix(self.dir).is_ok_and(|path| self.kind.includes(path)));
        paths.sort();
        let mut files = Vec::new();
        for path in paths {
            files.extend(unless_gone(fs::read(&path))?.map(|bytes| (path, bytes)));
        }
        Ok(files)
    }

    /// Whether one of the files holds these bytes.
    ///
    /// # Errors
    /// When one cannot be read.
    pub fn hold(&self, bytes: &[u8]) -> io::Result<bool> {
        Ok(self.read()?.iter().any(|(_, stored)| memchr::memmem::find(stored, bytes).is_some()))
    }

    /// Flips a bit in every copy of each of `targets`: which copy the node uses does not show. Returns where.
    ///
    /// # Errors
    /// When a file cannot be read or written.
    pub fn flip_within(&self, targets: &[Vec<u8>], random: &mut SmallRng) -> io::Result<Vec<String>> {
        let mut flipped = Vec::new();
        for (path, stored) in self.read()? {
            for target in targets {
                for start in memchr::memmem::find_iter(&stored, target) {
                    flipped.extend(self.flip_at(
                        &path,
                        start + random.random_range(0..target.len()),
                        random,
                    )?);
                }
            }
        }
        Ok(flipped)
    }

    /// Flips up to `bits` bits in the largest file, where it holds more than zeros. Returns where.
    ///
    /// # Errors
    /// When a file cannot be read or written.
    pub fn flip_anywhere(&self, bits: usize, random: &mut SmallRng) -> io::Result<Vec<String>> {
        let largest = self.read()?.into_iter().max_by_key(|(_, stored)| stored.len());
        let Some((path, stored)) = largest else { return Ok(Vec::new()) };
        let written: Vec<usize> = (0..stored.len()).filter(|at| stored[*at] != 0).collect();
        let mut flipped = Vec::new();
        for pick in rand::seq::index::sample(random, written.len(), bits.min(written.len())) {
            flipped.extend(self.flip_at(&path, written[pick], random)?);
        }
        Ok(flipped)
    }

    fn flip_at(&self, path: &Path, at: usize, random: &mut SmallRng) -> io::Result<Option<String>> {
        let mut flip = || {
            let file = File::options().read(true).write(true).open(path)?;
            let mut byte = [0];
            file.read_exact_at(&mut byte, at as u64)?;
            byte[0] ^= 1 << random.random_range(0..8);
            file.write_all_at(&byte, at as u64)?;
            file.sync_all()
        };
        let name = path.strip_prefix(self.dir).unwrap_or(path).display();
        Ok(unless_gone(flip())?.map(|()| format!("{name}@{at}")))
    }
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng as _;

    use super::*;

    #[test]
    fn every_copy_in_use_is_damaged_and_no_file_of_another_kind() {
        let dir = tempfile::tempdir().unwrap();
        let names =
            ["sled/values/1.values", "sled/values/2.values", "sled.damaged-1/values/1.values", "wal/1.seg"];
        for path in names.map(|name| dir.path().join(name)) {
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, b"..body..").unwrap();
        }
        let files = |kind| StoredFiles { dir: dir.path(), kind };
        let flipped =
            files(FileKind::Values).flip_within(&[b"body".to_vec()], &mut SmallRng::seed_from_u64(1));
        assert_eq!(flipped.unwrap().len(), 2);
        assert!(!files(FileKind::Values).hold(b"body").unwrap());
        assert!(files(FileKind::Log).hold(b"body").unwrap());
    }
}
