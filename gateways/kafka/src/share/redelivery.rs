//! Selects the records that a fetch redelivers, by the rules of Kafka's `SharePartition`. Does no I/O.
//!
//! A poison record may crash every consumer that receives it. To keep it from using up the deliveries of its
//! neighbours, a run is halved with each late delivery, and a record's last delivery contains only that
//! record.

use super::store::Pending;

/// How many records a fetch asks for.
#[derive(Clone, Copy)]
pub(super) struct Demand {
    pub(super) records_max: usize,
    /// Whether `share.acquire.mode` is `record_limit`. Otherwise a batch or a run is not split to meet the
    /// limit.
    pub(super) is_strict: bool,
    /// New records form runs of about this length.
    pub(super) run_length: usize,
}

/// Returns how many of the first records to deliver, and whether the fetch must get no others.
pub(super) fn select(ready: &[Pending], demand: Demand, delivery_count_max: u32) -> (usize, bool) {
    let limit = if demand.is_strict { demand.records_max } else { usize::MAX };
    let throttled_from = delivery_count_max.div_ceil(2).max(2);
    let mut count = 0;
    for run in ready.chunk_by(|one, next| one.run_end() == next.run_end()) {
        let suspect = run.iter().position(|one| one.delivery_count >= throttled_from);
        if count >= demand.records_max || count > 0 && suspect.is_some() {
            return (count.min(limit), true);
        }
        if let Some(position) = suspect {
            let halvings = run[position].delivery_count - throttled_from + 1;
            let share = run[position].reference.run_length.checked_shr(halvings).unwrap_or(0) as usize;
            let is_last = |one: &Pending| one.delivery_count + 1 >= delivery_count_max;
            let before_last = run.iter().position(is_last).unwrap_or(run.len());
            return (share.max(position).min(before_last).max(1).min(limit), true);
        }
        count += run.len();
    }
    (count.min(limit), false)
}
