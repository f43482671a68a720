//! Checks that a backup can be restored: every checksum, and that its rows load as state machines.

use std::io::{self, Read};

use phalanx_backup::{Begin, Frame, Group, GroupEnd, Reader, Row};
use phalanx_state_machine::machine::{LoadError, Machine, MachineKind};

use crate::replica::CATALOG;

/// Bytes that are read at a time.
const CHUNK_BYTES: usize = 1024 * 1024;

/// What is in a backup.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BackupContents {
    /// Cluster, version and time of the backup.
    pub begin: Begin,
    /// Queues, topics, subscriptions and bindings.
    pub queues: u64,
    /// Messages that are ready, in flight, parked or on their way to another queue. Those of a topic count
    /// once for each subscription.
    pub messages: u64,
    /// Length of the backup, bytes.
    pub bytes: u64,
}

/// Why a backup cannot be restored.
#[derive(Debug, thiserror::Error)]
pub enum VerifyError {
    /// The file cannot be read.
    #[error(transparent)]
    Read(#[from] io::Error),
    /// The file is damaged, incomplete, or not a backup.
    #[error(transparent)]
    Format(#[from] phalanx_backup::Error),
    /// The file is undamaged, but its rows do not load.
    #[error("group {group}: {why}")]
    Machine {
        /// The Raft group whose rows do not load.
        group: u64,
        /// The underlying error.
        why: LoadError,
    },
    /// The rows load as another state than the one that was backed up.
    #[error("group {group} has the digest {found:016x}, not {expected:016x}")]
    Digest {
        /// The Raft group whose digest differs.
        group: u64,
        /// Digest of the loaded state.
        found: u64,
        /// Digest in the backup.
        expected: u64,
    },
}

struct FrameReader<R> {
    from: R,
    reader: Reader,
    buffer: Vec<u8>,
}

impl<R: Read> FrameReader<R> {
    /// The next frame; `None` after the end mark.
    fn next(&mut self) -> Result<Option<Frame>, VerifyError> {
        loop {
            if let Some(frame) = self.reader.next_frame()? {
                return Ok(Some(frame));
            }
            let count = self.from.read(&mut self.buffer)?;
            if count == 0 {
                self.reader.finish()?;
                return Ok(None);
            }
            self.reader.put(&self.buffer[..count]);
        }
    }
}

/// Reads a whole backup, and loads each of its groups as a node would. Memory holds the index of one group at
/// a time, and no payloads.
///
/// # Errors
/// See [`VerifyError`].
pub fn verify(mut from: impl Read) -> Result<BackupContents, VerifyError> {
    verify_from(&mut from)
}

/// Not generic, so that loading the state machines is compiled here, and optimised (docs/adr/0026).
fn verify_from(from: &mut dyn Read) -> Result<BackupContents, VerifyError> {
    let mut frames = FrameReader { from, reader: Reader::default(), buffer: vec![0; CHUNK_BYTES] };
    let mut contents = BackupContents::default();
    while let Some(frame) = frames.next()? {
        match frame {
            Frame::Begin(begin) => contents.begin = begin,
            Frame::Group(group) => load_group(&mut frames, &group, &mut contents)?,
            Frame::Rows(_) | Frame::GroupEnd(_) | Frame::End(_) => {}
        }
    }
    contents.bytes = frames.reader.bytes();
    Ok(contents)
}

fn load_group<R: Read>(
    frames: &mut FrameReader<R>,
    group: &Group,
    contents: &mut BackupContents,
) -> Result<(), VerifyError> {
    let kind = if group.group == CATALOG { MachineKind::Catalog } else { MachineKind::Shard(group.group) };
    let mut rows = Vec::new().into_iter();
    let mut ended: Option<Result<GroupEnd, VerifyError>> = None;
    let mut all_rows = std::iter::from_fn(|| {
        loop {
            if let Some(Row { key, value }) = rows.next() {
                return Some((key, value));
            }
            if ended.is_some() {
                return None;
            }
            match frames.next() {
                Ok(Some(Frame::Rows(next))) => rows = next.rows.into_iter(),
                Ok(Some(Frame::GroupEnd(end))) => ended = Some(Ok(end)),
                // The reader allows no other frame here.
                Ok(_) => ended = Some(Ok(GroupEnd::default())),
                Err(error) => ended = Some(Err(error)),
            }
        }
    })
    .peekable();
    // A new shard has no rows before its first command.
    let is_new = group.group != CATALOG && all_rows.peek().is_none();
    let machine = if is_new { Ok(Machine::new(kind)) } else { Machine::load_within(kind, all_rows, 0) };
    // Report a file error before a load error, which it may have caused.
    let end = ended.transpose()?.unwrap_or_default();
    let machine = machine.map_err(|why| VerifyError::Machine { group: group.group, why })?;
    let found = machine.digest();
    let expected = group.digest;
    if end.is_complete && found != expected {
        return Err(VerifyError::Digest { group: group.group, found, expected });
    }
    contents.queues += machine.queue_uids().count() as u64;
    let waiting = machine
        .queue_numbers(0)
        .map(|queue| queue.ready_count + queue.leased_count + queue.parked_count + queue.leaving_count);
    contents.messages += waiting.sum::<u64>();
    Ok(())
}

#[cfg(test)]
mod tests {
    use phalanx_backup::Writer;

    use super::*;

    #[test]
    fn a_shard_may_be_without_rows_only_if_it_has_the_digest_of_a_new_one() {
        let new_digest = Machine::new(MachineKind::Shard(3)).digest();
        for digest in [new_digest, !new_digest] {
            let mut writer = Writer::default();
            let frames = [
                writer.frame(Frame::Begin(Begin::default())),
                writer.frame(Frame::Group(Group { group: 3, digest, ..Group::default() })),
                writer.group_end(true),
                writer.end(),
            ];
            assert_eq!(verify(&frames.concat()[..]).is_ok(), digest == new_digest);
        }
    }
}
