//! Reads entries from the WAL: from the cache if possible, otherwise from the segment files, where nearby
//! records are fetched with one read.
//!
//! Each record read from disk is verified as in recovery. Files are read without a lock, so a segment may be
//! recycled during the read. A failed check therefore counts as corruption only if the entry still has the
//! same location.

use super::batch;
use super::index::{EntryLocation, GroupLog, IndexedEntry};
use super::mend;
use super::record::{self, CrcSeed, Decoded, RecordKind};
use super::shared::Shared;
use super::types::LogEntry;
use crate::disk::DiskFile;
use crate::error::Error;
use bytes::Bytes;
use parking_lot::Mutex;
use std::ops::Range;
use std::sync::Arc;

/// The maximum size of one file read, in bytes, unless a single record is larger.
const SPAN_BYTES_MAX: u64 = 1024 * 1024;
/// The largest gap between two requested records that is read through instead of skipped, in bytes.
const GAP_BYTES_MAX: u64 = 16 * 1024;

/// Who needs the entries, which decides how a corrupt entry is handled.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum LogReader {
    /// The local replica, which cannot continue without the entries.
    Group,
    /// Another replica, which can be sent a snapshot instead.
    Peer,
    /// The log itself, which moves the entries to a new segment.
    Mover,
}

/// A requested entry: with its body if that is cached, otherwise with its location.
enum LocatedEntry {
    Cached(LogEntry),
    OnDisk { index: u64, entry: IndexedEntry },
}

/// A byte range of one file that covers nearby records, and is fetched with one read.
#[derive(Clone)]
struct Span {
    file: Arc<dyn DiskFile>,
    seed: CrcSeed,
    start: u64,
    end: u64,
}

/// Locates the entries under the lock, then reads those that are not cached without holding it.
pub(super) fn read(
    shared: &Mutex<Shared>,
    group: u64,
    range: Range<u64>,
    bytes_max: usize,
    reader: LogReader,
) -> Result<Vec<LogEntry>, Error> {
    let (found, spans) = {
        let mut shared = shared.lock();
        // A move drops the entries from the first unreadable one on. That must not end a quarantine.
        let is_cut = |log: &GroupLog| log.has_lost_state && log.last_unreadable().is_none();
        if reader == LogReader::Mover && shared.groups.get(&group).is_some_and(is_cut) {
            shared.check_alive()?;
        } else {
            shared.check_group(group)?;
        }
        let found = locate(&shared, group, range, bytes_max)?;
        let spans = spans(&shared, group, &found)?;
        shared.stats.reads_from_disk += spans.iter().map(|(_, count)| *count as u64).sum::<u64>();
        (found, spans)
    };
    let mut entries = Vec::with_capacity(found.len());
    let mut spans = spans.into_iter();
    // The span being consumed: its bytes, its range, and how many of its entries remain.
    let mut current: Option<(Bytes, Span, usize)> = None;
    for item in found {
        match item {
            LocatedEntry::Cached(entry) => entries.push(entry),
            LocatedEntry::OnDisk { index, entry } => {
                if current.as_ref().is_none_or(|(_, _, left)| *left == 0) {
                    let (span, count) = spans.next().expect("spans cover every entry on disk");
                    current = Some((fetch(&span)?, span, count));
                }
                let (bytes, span, left) = current.as_mut().expect("just set");
                *left -= 1;
                match extract(bytes, span, group, index, &entry) {
                    Some(entry) => entries.push(entry),
                    None => return Err(report_if_damaged(shared, group, index, &entry, reader)),
                }
            }
        }
    }
    Ok(entries)
}

/// Returns the entries only if all of them are cached.
pub(super) fn read_cached(
    shared: &Mutex<Shared>,
    group: u64,
    range: Range<u64>,
    bytes_max: usize,
) -> Option<Vec<LogEntry>> {
    let cached = |item| match item {
        LocatedEntry::Cached(entry) => Some(entry),
        LocatedEntry::OnDisk { .. } => None,
    };
    let found = {
        let shared = shared.lock();
        shared.check_group(group).and_then(|()| locate(&shared, group, range, bytes_max)).ok()?
    };
    found.into_iter().map(cached).collect()
}

/// Looks up the entries of `range`, up to `bytes_max` of bodies but at least one entry.
fn locate(
    shared: &Shared,
    group: u64,
    range: Range<u64>,
    bytes_max: usize,
) -> Result<Vec<LocatedEntry>, Error> {
    let missing = Error::NotFound { group, index: range.start };
    let log = shared.groups.get(&group).ok_or(missing.clone())?;
    let mut found = Vec::new();
    let mut bytes = 0;
    for index in range {
        let Some(entry) = log.get(index) else { break };
        bytes += entry.body_bytes as usize;
        if bytes > bytes_max && !found.is_empty() {
            break;
        }
        found.push(match log.cached(index) {
            Some(body) => LocatedEntry::Cached(LogEntry { index, term: entry.term, body: body.clone() }),
            None => LocatedEntry::OnDisk { index, entry: *entry },
        });
    }
    if found.is_empty() { Err(missing) } else { Ok(found) }
}

/// Plans the file reads. Returns each span with the number of entries that it covers.
fn spans(shared: &Shared, group: u64, found: &[LocatedEntry]) -> Result<Vec<(Span, usize)>, Error> {
    let mut spans: Vec<(Span, usize)> = Vec::new();
    let mut last_slot = None;
    for item in found {
        let LocatedEntry::OnDisk { index, entry } = item else {
            continue;
        };
        let EntryLocation::Stored { slot, offset } = entry.location else {
            let why = format!("entry {index} is damaged on disk");
            return Err(Error::Quarantined { group, why });
        };
        let start = u64::from(offset);
        let end = start + record::HEADER_BYTES as u64 + u64::from(entry.body_bytes);
        if let Some((span, count)) = spans.last_mut()
            && last_slot == Some(slot)
            && start >= span.end
            && start - span.end <= GAP_BYTES_MAX
            && end - span.start <= SPAN_BYTES_MAX
        {
            span.end = end;
            *count += 1;
            continue;
        }
        let file = shared.files[slot as usize].clone().expect("a live entry is in a file in service");
        let seed = CrcSeed::new(shared.incarnations[slot as usize]);
        spans.push((Span { file, seed, start, end }, 1));
        last_slot = Some(slot);
    }
    Ok(spans)
}

fn fetch(span: &Span) -> Result<Bytes, Error> {
    let mut bytes = vec![0; (span.end - span.start) as usize];
    let count = match span.file.read_at(span.start, &mut bytes) {
        // Treat unreadable sectors like any other corruption: the missing records then fail their checks.
        Err(Error::Io { source, .. }) if phalanx_os::system().is_unreadable(&source) => 0,
        read => read?,
    };
    bytes.truncate(count);
    Ok(bytes.into())
}

/// Decodes an entry from its span's bytes. Returns `None` if the record is corrupt or is not the expected
/// entry.
fn extract(bytes: &Bytes, span: &Span, group: u64, index: u64, entry: &IndexedEntry) -> Option<LogEntry> {
    let EntryLocation::Stored { offset, .. } = entry.location else {
        return None;
    };
    let at = (u64::from(offset) - span.start) as usize;
    let record = bytes.get(at..)?;
    match record::decode(record, span.seed, offset.into()) {
        // Recovery accepts such a record, so a read must as well.
        Decoded::BadHeader => {
            let mut mended = record.get(..record::HEADER_BYTES + entry.body_bytes as usize)?.to_vec();
            let is_mended = mend::record_header(&mut mended, span.seed, offset.into());
            let span = Span { start: offset.into(), ..span.clone() };
            is_mended.then(|| extract(&mended.into(), &span, group, index, entry))?
        }
        Decoded::Valid { header, body, .. }
            if header.kind == RecordKind::Entry
                && (header.group, header.index, header.term) == (group, index, entry.term) =>
        {
            Some(LogEntry { index, term: entry.term, body: bytes.slice_ref(body) })
        }
        _ => None,
    }
}

/// Handles a record that failed its check. If the entry is still at that location, it is corrupt: this
/// quarantines the group, or, for a committed entry read for a peer, schedules the segment's retirement.
/// Otherwise the entry was removed or moved during the read.
fn report_if_damaged(
    shared: &Mutex<Shared>,
    group: u64,
    index: u64,
    entry: &IndexedEntry,
    reader: LogReader,
) -> Error {
    let mut shared = shared.lock();
    if let Err(error) = shared.check_alive() {
        return error;
    }
    match shared.groups.get_mut(&group) {
        Some(log) if log.get(index).is_some_and(|now| now.location == entry.location) => {
            let is_committed = log.committed.is_some_and(|(_, committed)| index <= committed);
            if let EntryLocation::Stored { slot, .. } = entry.location
                && reader == LogReader::Peer
                && is_committed
            {
                let incarnation = shared.incarnations[slot as usize];
                return shared.record_damage(
                    slot,
                    incarnation,
                    format!("entry {index} of group {group} fails its check"),
                );
            }
            let why = format!("entry {index} is damaged on disk");
            tracing::error!(group_id = group, index, "the log holds a damaged entry");
            log.quarantined = Some(why.clone());
            Error::Quarantined { group, why }
        }
        _ => Error::NotFound { group, index },
    }
}

const _: () = assert!(batch::HEADER_BYTES < SPAN_BYTES_MAX as usize);
