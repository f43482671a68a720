//! Reads and replaces whole files, and keeps files private.

use std::fs::{DirBuilder, File, Permissions};
use std::io::{self, Read, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, PermissionsExt as _};
use std::path::Path;

use phalanx_formats::document;
use rustix::fs::Mode;

use crate::terminal::output::{Failure, thousands};

/// Largest file of definitions, configuration or contexts, bytes.
const DOCUMENT_BYTES_MAX: u64 = 64 * 1024 * 1024;

/// Opens a file, or standard input without a path.
///
/// # Errors
/// If there is no such file, or it cannot be read.
pub fn open(path: Option<&Path>) -> Result<Box<dyn Read + Send>, Failure> {
    let Some(path) = path else { return Ok(Box::new(io::stdin())) };
    let file = File::open(path).map_err(|error| path_error(path, &error))?;
    Ok(Box::new(file))
}

/// Reads all of a file, or of standard input without a path.
///
/// # Errors
/// If it cannot be read, or has more than `bytes_max` bytes.
pub fn read(path: Option<&Path>, bytes_max: u64) -> Result<Vec<u8>, Failure> {
    let name = path.unwrap_or(Path::new("standard input"));
    let mut bytes = Vec::new();
    let read = open(path)?.take(bytes_max + 1).read_to_end(&mut bytes);
    read.map_err(|error| path_error(name, &error))?;
    if bytes.len() as u64 > bytes_max {
        return Err(Failure::new(format!(
            "{} is larger than {} bytes",
            name.display(),
            thousands(bytes_max)
        )));
    }
    Ok(bytes)
}

/// Reads the text of a [`document`] from a file, or from standard input without a path.
///
/// # Errors
/// If it cannot be read, is too large, or is no text.
pub fn read_text(path: Option<&Path>) -> Result<String, Failure> {
    let name = path.unwrap_or(Path::new("standard input")).display();
    document::decode(&read(path, DOCUMENT_BYTES_MAX)?).map_err(|why| Failure::new(format!("{name}: {why}")))
}

/// Replaces a file atomically: readers find the old one or the new one. `mode` is for the new one.
///
/// # Errors
/// When it cannot be written. Then the old file is still there.
pub fn replace(path: &Path, text: &str, mode: u32) -> Result<(), Failure> {
    let dir = path.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let write = || -> io::Result<()> {
        let permissions = Permissions::from_mode(mode);
        let mut file = tempfile::Builder::new().permissions(permissions).tempfile_in(dir)?;
        file.write_all(text.as_bytes())?;
        file.as_file().sync_all()?;
        file.persist(path)?;
        Ok(())
    };
    write().map_err(|error| path_error(path, &error))
}

/// Creates a directory and its parents with `mode`. Those that exist keep theirs.
///
/// # Errors
/// When it cannot be created.
pub fn create_dir(dir: &Path, mode: u32) -> Result<(), Failure> {
    DirBuilder::new().recursive(true).mode(mode).create(dir).map_err(|error| path_error(dir, &error))
}

/// Makes all files that this process creates from now on private. The umask is the only way to control the
/// files of sled.
pub fn restrict_umask() {
    rustix::process::umask(Mode::RWXG | Mode::RWXO);
}

/// An error that names its file.
pub fn path_error(path: &Path, error: &io::Error) -> Failure {
    Failure::new(format!("{}: {error}", path.display()))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn a_file_is_read_whole_or_not_at_all() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("file");
        fs::write(&path, "1234").unwrap();
        assert_eq!(read(Some(&path), 4).unwrap(), b"1234");
        let refused = read(Some(&path), 3).unwrap_err().message;
        assert!(refused.ends_with("file is larger than 3 bytes"), "{refused}");
        let refused = read(Some(dir.path()), 3).unwrap_err().message;
        assert!(refused.starts_with(dir.path().to_str().unwrap()), "{refused}");
    }

    #[test]
    fn a_replaced_file_has_its_new_text_and_mode_and_leaves_nothing_behind() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("file");
        fs::write(&path, "old").unwrap();
        replace(&path, "new", 0o600).unwrap();
        assert_eq!(fs::read_to_string(&path).unwrap(), "new");
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
        replace(dir.path(), "new", 0o600).unwrap_err();
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
    }
}
