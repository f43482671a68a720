//! Damage to a store that is in use: it is found, and the store can be renewed or replaced.

use std::fs;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use phalanx_storage::Error;
use phalanx_storage::checkpoint::{
    Engine, ReplicaCheckpoint, SledOptions, maintain, open_sled, open_sled_with,
};

use super::{all_rows, fields, put, with_value_log};

fn value(number: u16, bytes: usize) -> Vec<u8> {
    let mut value = format!("<row {number:05}>").into_bytes();
    value.resize(bytes, b'.');
    value
}

fn filled(engine: &Arc<dyn Engine>, rows: u16, bytes: usize) -> ReplicaCheckpoint {
    let checkpoint = ReplicaCheckpoint::open(Arc::clone(engine), 1, 0).unwrap();
    let rows = (0..rows).map(|number| put(number.to_be_bytes(), value(number, bytes)));
    checkpoint.commit(fields(1), rows.collect(), vec![]).unwrap();
    checkpoint
}

/// Changes a byte after each occurrence of a text.
fn damage(path: &Path, text: &[u8]) {
    let contents = fs::read(path).unwrap();
    let file = fs::File::options().write(true).open(path).unwrap();
    let found = contents.windows(text.len()).enumerate().filter(|(_, window)| *window == text);
    let count = found.map(|(at, _)| file.write_all_at(b"!", (at + 100) as u64).unwrap()).count();
    assert!(count > 0, "it is not in {}", path.display());
}

fn renew(engine: &dyn Engine) -> Result<(), Error> {
    engine.renew_tree();
    while maintain(engine, 100)? {}
    assert!(!engine.condition().is_renewing);
    Ok(())
}

#[test]
fn j7_a_scrub_notes_each_damaged_row_and_reads_all_others() {
    let dir = tempfile::tempdir().unwrap();
    let engine = with_value_log(open_sled(dir.path()).unwrap());
    // Rows of two pieces.
    let checkpoint = filled(&engine, 40, 40_000);
    for number in [0, 17, 18, 39] {
        damage(&dir.path().join("values/00000001.values"), &value(number, 11));
    }
    let mut sound = 0;
    let mut after: Option<Bytes> = None;
    loop {
        let step = checkpoint.scrub(after.as_deref(), 100_000).unwrap();
        sound += step.sound.len();
        let Some(last) = step.last_key else { break };
        after = Some(last);
    }
    let keys = [0_u16, 17, 18, 39].map(|number| Bytes::copy_from_slice(&number.to_be_bytes()));
    assert_eq!((sound, checkpoint.take_damaged()), (36, keys.to_vec()));
    let remains = checkpoint.remains(&keys[1]).unwrap();
    assert!(remains.is_complete && remains.bytes.len() == 40_000 && remains.bytes[100] == b'!');
    assert_eq!(engine.condition().damage, None, "the engine itself is sound");
    fs::remove_file(dir.path().join("values/00000001.values")).unwrap();
    assert!(!checkpoint.remains(&keys[1]).unwrap().is_complete);
}

#[test]
fn j7_damage_that_the_engines_cache_hides_is_gone_after_a_renewal() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open_sled(dir.path()).unwrap();
    let checkpoint = filled(&engine, 200, 500);
    let rows = all_rows(&checkpoint);
    damage(&dir.path().join("store-00000001/db"), &value(100, 11));
    renew(&*engine).unwrap();
    drop((checkpoint, engine));
    assert_eq!(all_rows(&ReplicaCheckpoint::open(open_sled(dir.path()).unwrap(), 1, 1).unwrap()), rows);
}

#[test]
fn j7_a_store_that_sled_cannot_read_says_so_and_goes_on_empty_when_it_is_set_aside() {
    let dir = tempfile::tempdir().unwrap();
    let options = SledOptions { cache_bytes: 64 * 1024, ..SledOptions::default() };
    let engine = with_value_log(open_sled_with(dir.path(), options).unwrap());
    let checkpoint = filled(&engine, 20_000, 200);
    checkpoint.commit(fields(2), vec![put("large", value(0, 5_000))], vec![]).unwrap();
    damage(&dir.path().join("store-00000001/db"), b"<row ");
    assert!(matches!(renew(&*engine), Err(Error::Corrupt { .. })));
    assert!(engine.condition().damage.is_some());
    drop(checkpoint);

    assert_eq!(engine.set_aside().unwrap(), dir.path().join("store-00000001.damaged-1"));
    assert!(dir.path().join("values.damaged-1/00000001.values").exists());
    assert_eq!(engine.condition().damage, None);
    assert!(matches!(ReplicaCheckpoint::open(Arc::clone(&engine), 1, 2), Err(Error::Corrupt { .. })));
    let rows = all_rows(&filled(&engine, 10, 5_000));
    drop(engine);
    assert_eq!(all_rows(&ReplicaCheckpoint::open(open_sled(dir.path()).unwrap(), 1, 1).unwrap()), rows);
}
