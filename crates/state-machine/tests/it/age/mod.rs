//! A cluster lives through a year, in which very many queues, producers, consumers, groups, sessions, records
//! and users come and go, while few exist at a time.
//!
//! The rule: once they are gone and their times have passed, rows and memory are what they were on the first
//! day, and everything still works. Until then, what is remembered of them stays within the node's share.
//!
//! `AGE_VISITS` sets the number of visits in the year. Each creates 10 queues, topics, subscriptions and
//! bindings, so 100,000 visits create a million.

pub mod calls;
pub mod cluster;
mod forgetting;
mod sources;
mod visitors;

use phalanx_levels::{Feature, LEVEL};
use phalanx_state_machine::command::{CommandKind, Purge};
use phalanx_state_machine::limits::{PRODUCER_IDLE_MS, PRODUCER_RETRY_MS, RECORD_DELETIONS_MAX};
use phalanx_state_machine::reply::{Rejection, Reply};

use crate::records;
use crate::support::env_number;
use calls::{append, batch, message, produce, send};
use cluster::{Cluster, Footprint, SHARE_BYTES};
use visitors::Residents;

const DAY_MS: u64 = 86_400_000;
const YEAR_MS: u64 = 365 * DAY_MS;
const VISITS_DEFAULT: u64 = 1_000;
/// Enough for each lasting queue and partition to be used in each way.
const FIRST_VISITS: u64 = 16;
/// By how much the rows may grow, bytes. Counters get longer, and queues keep their last row of ids.
const ROW_BYTES_SLACK: usize = 8 * 1024;
/// By how much the memory of the shards, and that of the catalog, may grow, bytes. Emptied collections keep
/// a part of their capacity.
const MEMORY_BYTES_SLACK: i64 = 32 * 1024;
/// Short-lived producers of each kind that take three times the share together.
const JOBS: u64 = 1_250;

/// A cluster on its first day, with what it takes after its first visits and a quiet spell.
fn young_cluster() -> (Cluster, Residents, Footprint) {
    let mut cluster = Cluster::new(LEVEL);
    let residents = Residents::create(&mut cluster);
    (0..FIRST_VISITS).for_each(|number| residents.host(&mut cluster, number, DAY_MS));
    let footprint = after_quiet_spell(&mut cluster);
    (cluster, residents, footprint)
}

fn after_quiet_spell(cluster: &mut Cluster) -> Footprint {
    (0..=PRODUCER_IDLE_MS / DAY_MS).for_each(|_| cluster.pass(DAY_MS));
    // The catalog remembers a fixed number of deleted records. With as many in each footprint, and all of one
    // size, they cannot hide a leak.
    let keys = (0..RECORD_DELETIONS_MAX).map(|number| format!("deleted-{number:05}"));
    cluster.groups[0]
        .apply(keys.flat_map(|key| [records::put(&key, "{}", None), records::delete(&key, None)]).collect());
    cluster.footprint()
}

#[track_caller]
fn is_young_again(cluster: &mut Cluster, young: Footprint) {
    let now = after_quiet_spell(cluster);
    eprintln!("{now:?}, at first {young:?}");
    assert_eq!((now.rows, now.counted_bytes), (young.rows, 0), "rows or ids are left: {now:?}");
    assert!(
        now.row_bytes <= young.row_bytes + ROW_BYTES_SLACK,
        "rows have grown: {now:?}, at first {young:?}"
    );
    let growth = [
        now.shard_memory_bytes - young.shard_memory_bytes,
        now.catalog_memory_bytes - young.catalog_memory_bytes,
    ];
    assert!(
        growth.iter().all(|bytes| *bytes <= MEMORY_BYTES_SLACK),
        "memory has grown: {now:?}, at first {young:?}"
    );
}

/// A job starts each minute, sends once to a queue and to every partition, and exits.
fn run_jobs(cluster: &mut Cluster, residents: &Residents) {
    for _ in 0..JOBS {
        let producer = cluster.new_id();
        cluster.call(produce(residents.orders, producer, 1));
        cluster.call(CommandKind::Purge(Purge::all(residents.orders)));
        residents.partitions.iter().for_each(|uid| _ = cluster.call(append(*uid, batch(producer.lo, 0))));
        cluster.pass(60_000);
    }
}

#[track_caller]
fn is_within_its_share(cluster: &mut Cluster, young: Footprint) {
    let now = cluster.footprint();
    let taken_bytes = (now.shard_memory_bytes - young.shard_memory_bytes) as u64;
    eprintln!("past producers take {taken_bytes} bytes: {now:?}");
    assert!(taken_bytes <= SHARE_BYTES, "past producers take {taken_bytes} bytes of {SHARE_BYTES}: {now:?}");
    let percent = 100 * now.counted_bytes / taken_bytes;
    assert!((75..=125).contains(&percent), "{percent} % of {taken_bytes} bytes are counted");
}

#[test]
fn after_a_year_of_visitors_the_cluster_is_as_small_as_on_its_first_day_and_serves_them_all() {
    let visits = env_number("AGE_VISITS", VISITS_DEFAULT);
    let (mut cluster, residents, young) = young_cluster();
    run_jobs(&mut cluster, &residents);
    is_within_its_share(&mut cluster, young);
    // No restart comes between the visits, since it would free what has leaked.
    let last = FIRST_VISITS + visits;
    (FIRST_VISITS..last).for_each(|number| residents.host(&mut cluster, number, YEAR_MS / visits));
    is_young_again(&mut cluster, young);
    residents.host(&mut cluster, last, 0);
}

/// A canary is planted for the whole process, so this test must run alone.
#[cfg(phalanx_test)]
#[test]
fn each_planted_bug_is_caught() {
    for canary in phalanx_canary::Canary::ALL.into_iter().filter(|canary| canary.needs_age()) {
        canary.plant();
        let outcome = std::panic::catch_unwind(
            after_a_year_of_visitors_the_cluster_is_as_small_as_on_its_first_day_and_serves_them_all,
        );
        assert!(outcome.is_err(), "{} was not caught", canary.name());
    }
}

#[test]
fn a_bloated_cluster_heals_at_the_upgrade_and_takes_sends_before_and_meanwhile() {
    let mut cluster = Cluster::new(Feature::Forgetting.level() - 1);
    let residents = Residents::create(&mut cluster);
    let young = cluster.footprint();
    run_jobs(&mut cluster, &residents);
    assert!(cluster.footprint().counted_bytes > 2 * SHARE_BYTES);
    // More ids than the least room of a queue has place for.
    let send_many = |cluster: &mut Cluster| {
        cluster.limit_memory();
        (0..1_000).for_each(|_| send(cluster, residents.archive, vec![message("")]));
        cluster.call(CommandKind::Purge(Purge::all(residents.archive)));
    };
    send_many(&mut cluster);
    cluster.raise_level(Feature::Forgetting.level());
    send_many(&mut cluster);
    assert!(cluster.used().total_bytes() > 2 * SHARE_BYTES, "the sends came too late to show anything");
    is_within_its_share(&mut cluster, young);
}

#[test]
fn a_flood_of_new_producers_waits_for_room_and_no_retry_is_stored_twice() {
    let mut cluster = Cluster::new(LEVEL);
    let residents = Residents::create(&mut cluster);
    let mut stored = Vec::new();
    let mut rejected_count = 0;
    let step_ms = PRODUCER_RETRY_MS / JOBS;
    for _ in 0..JOBS {
        cluster.pass(step_ms - 1);
        let id = cluster.new_id();
        let appends = residents.partitions.iter().map(|uid| append(*uid, batch(id.lo, 0)));
        for command in appends.chain([produce(residents.orders, id, 1)]) {
            match try_call(&mut cluster, &command) {
                Ok(_) => stored.push(command),
                Err(Rejection::TooManyProducers(text)) if text.contains("limits.memory_bytes") => {
                    rejected_count += 1
                }
                Err(other) => panic!("{other:?}"),
            }
        }
    }
    assert!(rejected_count > 0 && cluster.used().total_bytes() <= SHARE_BYTES, "{:?}", cluster.used());
    assert!(stored.iter().all(|command| try_call(&mut cluster, command) == Ok(false)));

    cluster.pass(PRODUCER_RETRY_MS);
    let id = cluster.new_id();
    assert_eq!(try_call(&mut cluster, &produce(residents.orders, id, 1)), Ok(true));
    assert_eq!(try_call(&mut cluster, &append(residents.partitions[0], batch(id.lo, 0))), Ok(true));
}

/// Whether a send or append has stored anything.
fn try_call(cluster: &mut Cluster, command: &CommandKind) -> Result<bool, Rejection> {
    match cluster.shard_of(command.queue_uid().unwrap()).one(command.clone()) {
        Reply::Sent(sent) => Ok(!sent.repeated),
        Reply::Appended(mut results) => results.remove(0).map(|appended| appended.new_messages > 0),
        Reply::Rejected(rejection) => Err(rejection),
        other => panic!("{other:?}"),
    }
}
