//! Repairs the damaged pages of one replica, and tracks the rows that stay damaged.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use phalanx_proto::health::ConditionKind;
use phalanx_proto::v1;
use phalanx_raft::damage::{BodyLoss, IncompletePage, RowState};
use phalanx_state_machine::ids::{QueueUid, Sequence};
use phalanx_state_machine::machine::StoredPage;
use phalanx_storage::disk::Disk;
use tokio::time::Instant;

use crate::replica::Replica;
use crate::replica::remains::RemainsFolder;
use crate::routing::node_state::NodeState;

/// Maximum number of tracked rows per replica. The scrubber finds any further ones again later.
const ROWS_MAX: usize = 8_192;
/// Maximum payload bytes held in memory for one checkpoint of repaired pages.
const BATCH_BYTES_MAX: u64 = 8 * 1024 * 1024;
/// Grace period in which damage may resolve itself: the row is overwritten or deleted, or a peer responds
/// again.
const GRACE: Duration = Duration::from_secs(3);
/// Delay before the repair of a row is retried within the grace period. `RETRY_LATE` applies afterwards.
const RETRY_EARLY: Duration = Duration::from_millis(500);
const RETRY_LATE: Duration = Duration::from_secs(10);
/// Maximum number of sequences that a finding lists.
const SEQUENCES_NAMED_MAX: usize = 8;

/// The damaged rows of one replica, and the state of their repair.
#[derive(Default)]
pub(super) struct DamagedRows {
    by_key: BTreeMap<Bytes, DamagedRow>,
    /// Whether the replica has rows that await deletion, which may include the damaged ones.
    has_garbage: bool,
}

struct DamagedRow {
    since: Instant,
    next_try: Instant,
    damage: RowDamage,
}

enum RowDamage {
    /// The row has not been examined yet.
    Suspected,
    Page(DamagedPage),
    /// Damage that only a refill can repair, with its description.
    Other(String),
}

/// A page with payloads that no replica has been able to supply.
struct DamagedPage {
    uid: QueueUid,
    name: QueueName,
    missing: BTreeMap<Sequence, BodyLoss>,
    /// Whether the loss has been reported in the scrubber's findings.
    is_reported: bool,
}

#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
struct QueueName {
    namespace: String,
    name: String,
}

/// A message that no replica can read.
pub(super) struct UnreadableMessage<'a> {
    queue: &'a QueueName,
    sequence: Sequence,
    loss: BodyLoss,
}

impl UnreadableMessage<'_> {
    pub(super) fn into_proto(self) -> v1::UnreadableMessage {
        v1::UnreadableMessage {
            namespace: self.queue.namespace.clone(),
            queue: self.queue.name.clone(),
            sequence: self.sequence,
            is_lost: self.loss == BodyLoss::Lost,
        }
    }
}

impl DamagedRows {
    pub(super) fn is_empty(&self) -> bool {
        self.by_key.is_empty()
    }

    /// The number of rows that still await a repair. A page whose missing payloads are all recorded as lost
    /// does not count.
    pub(super) fn pending_count(&self) -> usize {
        let is_settled = |row: &&DamagedRow| match &row.damage {
            RowDamage::Page(page) => page.missing.values().all(|loss| *loss == BodyLoss::Lost),
            RowDamage::Suspected | RowDamage::Other(_) => false,
        };
        self.by_key.len() - self.by_key.values().filter(is_settled).count()
    }

    /// The messages that are known to be unreadable.
    pub(super) fn unreadable(&self) -> impl Iterator<Item = UnreadableMessage<'_>> {
        let pages = self.by_key.values().filter_map(|row| match &row.damage {
            RowDamage::Page(page) if page.is_reported => Some(page),
            _ => None,
        });
        pages.flat_map(|page| {
            page.missing.iter().map(|(sequence, loss)| UnreadableMessage {
                queue: &page.name,
                sequence: *sequence,
                loss: *loss,
            })
        })
    }

    /// The reason why the replica needs a refill, if it does.
    pub(super) fn refill_reason(&self) -> Option<String> {
        self.by_key.values().find_map(|row| match &row.damage {
            RowDamage::Other(why) if row.since.elapsed() >= GRACE && !self.has_garbage => Some(why.clone()),
            RowDamage::Page(page) if page.missing.values().any(|loss| *loss == BodyLoss::NeedsRefill) => {
                Some(format!("a page of {} is damaged, and other nodes run an older version", page.name.name))
            }
            _ => None,
        })
    }

    /// Repairs the rows that readers have recorded, and retries those whose retry is due.
    pub(super) async fn repair(&mut self, state: &NodeState, replica: &Replica, disk: &Arc<dyn Disk>) {
        let now = Instant::now();
        for key in replica.group.take_damaged_rows() {
            if self.by_key.len() < ROWS_MAX {
                self.by_key.entry(key).or_insert(DamagedRow {
                    since: now,
                    next_try: now,
                    damage: RowDamage::Suspected,
                });
            }
        }
        if !self.is_empty() {
            let due = self.by_key.iter().filter(|(_, row)| row.next_try <= now);
            let mut due = due.map(|(key, _)| key.clone()).collect::<Vec<_>>().into_iter();
            while due.len() > 0 {
                self.repair_batch(state, replica, disk, &mut due).await;
            }
            self.forget_gone_messages(replica);
            self.has_garbage = replica.group.has_garbage();
        }
        self.report_losses(state, replica);
    }

    /// Examines rows until enough pages are rebuilt for one checkpoint, and writes that.
    async fn repair_batch(
        &mut self,
        state: &NodeState,
        replica: &Replica,
        disk: &Arc<dyn Disk>,
        due: &mut std::vec::IntoIter<Bytes>,
    ) {
        let mut batch = RepairBatch::default();
        while batch.bytes < BATCH_BYTES_MAX
            && let Some(key) = due.next()
        {
            if replica.group.has_staged_losses(&key).await {
                continue;
            }
            let examined = replica.group.examine_row(key.clone()).await;
            let Some(mut row) = self.by_key.remove(&key) else { continue };
            let is_new = matches!(row.damage, RowDamage::Suspected);
            match examined {
                Ok(RowState::Sound) => continue,
                Ok(RowState::Rebuilt(page)) => {
                    state.scrub.count_found(is_new.into());
                    batch.add(&page);
                    batch.rebuilt.entry(name_of(replica, page.uid)).or_default().push(page.first);
                    continue;
                }
                Ok(RowState::Incomplete(incomplete)) => {
                    state.scrub.count_found(is_new.into());
                    row.damage = keep_page(state, replica, disk, &row, *incomplete, &mut batch).await;
                }
                Ok(RowState::Other(why)) => row.damage = RowDamage::Other(why),
                Err(why) => {
                    tracing::warn!(
                        group_id = replica.id(),
                        why,
                        "failed to examine a damaged row: will retry"
                    )
                }
            }
            row.next_try =
                Instant::now() + if row.since.elapsed() < GRACE { RETRY_EARLY } else { RETRY_LATE };
            self.by_key.insert(key, row);
        }
        batch.write(state, replica).await;
    }

    fn forget_gone_messages(&mut self, replica: &Replica) {
        for row in self.by_key.values_mut() {
            let RowDamage::Page(page) = &mut row.damage else { continue };
            let uid = page.uid;
            replica.group.read(|machine| {
                page.missing.retain(|sequence, _| machine.body_check(uid, *sequence).is_some())
            });
            // Re-examine the page immediately, because other messages may still need it.
            if page.missing.is_empty() {
                row.since = Instant::now();
                row.next_try = row.since;
            }
        }
    }

    fn report_losses(&self, state: &NodeState, replica: &Replica) {
        let reported = &state.health.reported;
        let Some(first) = self.unreadable().next() else {
            return reported.clear(replica.id(), ConditionKind::MessagesLost);
        };
        let details = format!(
            "the first is {} of {}; `phalanx cluster scrub` names them",
            first.sequence, first.queue.name
        );
        reported.report(replica.id(), ConditionKind::MessagesLost, &details);
    }
}

/// The repaired pages that the next checkpoint rewrites.
#[derive(Default)]
struct RepairBatch {
    page_count: usize,
    bytes: u64,
    /// The first sequence of each fully rebuilt page, by queue.
    rebuilt: BTreeMap<QueueName, Vec<Sequence>>,
}

impl RepairBatch {
    fn add(&mut self, page: &StoredPage) {
        self.page_count += 1;
        self.bytes += page.live.iter().map(|check| u64::from(check.bytes)).sum::<u64>();
    }

    async fn write(self, state: &NodeState, replica: &Replica) {
        if self.page_count == 0 {
            return;
        }
        if let Err(error) = replica.group.write_repairs().await {
            return tracing::warn!(group_id = replica.id(), %error, "repaired pages were not written");
        }
        for (queue, firsts) in self.rebuilt {
            let text =
                format!("{}: damaged pages, at message {}, were written again", queue.name, listed(&firsts));
            state.scrub.repaired(Some(replica.id()), firsts.len() as u64, text);
        }
    }
}

/// Handles a page that could not be fully rebuilt. Marks its missing payloads as lost if no replica can have
/// them, and reports them once that is certain or the grace period is over.
async fn keep_page(
    state: &NodeState,
    replica: &Replica,
    disk: &Arc<dyn Disk>,
    row: &DamagedRow,
    mut incomplete: IncompletePage,
    batch: &mut RepairBatch,
) -> RowDamage {
    let name = name_of(replica, incomplete.page.uid);
    let kept = save_remains(state, replica, disk, &incomplete).await;
    let is_given_up = kept.is_some() && replica.group.give_up_payloads(&incomplete);
    if is_given_up {
        batch.add(&incomplete.page);
        incomplete.missing.values_mut().for_each(|loss| *loss = BodyLoss::Lost);
    }
    let was_reported = matches!(&row.damage, RowDamage::Page(page) if page.is_reported);
    let is_certain = incomplete.missing.values().all(|loss| *loss >= BodyLoss::Unreadable);
    let is_reported = was_reported || is_certain || row.since.elapsed() >= GRACE;
    if is_given_up || (is_reported && !was_reported) {
        let sequences: Vec<Sequence> = incomplete.missing.keys().copied().collect();
        let kept = kept.map_or(String::new(), |file| format!("; what is left is in {file}"));
        let text = format!("{}: no replica can read message {}{kept}", name.name, listed(&sequences));
        state.scrub.tell(Some(replica.id()), text);
    }
    RowDamage::Page(DamagedPage { uid: incomplete.page.uid, name, missing: incomplete.missing, is_reported })
}

/// Saves what is left of a page whose payloads may be marked as lost. Returns the path of the file.
async fn save_remains(
    state: &NodeState,
    replica: &Replica,
    disk: &Arc<dyn Disk>,
    incomplete: &IncompletePage,
) -> Option<String> {
    let remains = incomplete.remains.clone()?;
    let folder = RemainsFolder::new(Arc::clone(disk), &state.config.node.data_dir);
    let shard = replica.id();
    let StoredPage { uid, first, .. } = incomplete.page;
    let saved = state.groups.on_disk(move |_, _| folder.save(shard, uid, first, &remains));
    saved
        .await
        .inspect_err(
            |error| tracing::warn!(%error, "failed to save the remains of a damaged page: will retry"),
        )
        .ok()
}

fn name_of(replica: &Replica, uid: QueueUid) -> QueueName {
    let owned = |(namespace, name): (&str, &str)| QueueName {
        namespace: namespace.to_owned(),
        name: name.to_owned(),
    };
    replica.group.read(|machine| machine.queue_name(uid).map(owned)).unwrap_or_default()
}

fn listed(sequences: &[Sequence]) -> String {
    let named: Vec<String> = sequences.iter().take(SEQUENCES_NAMED_MAX).map(Sequence::to_string).collect();
    match sequences.len() - named.len() {
        0 => named.join(", "),
        more => format!("{} and {more} more", named.join(", ")),
    }
}
