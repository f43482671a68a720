//! Checks the reader of backups.

use phalanx_backup::Reader;

/// Returns whether the bytes are a complete backup.
pub fn file(data: &[u8]) -> bool {
    let mut reader = Reader::default();
    reader.put(data);
    loop {
        match reader.next_frame() {
            Ok(Some(_)) => {}
            Ok(None) => return reader.finish().is_ok(),
            Err(_) => return false,
        }
    }
}
