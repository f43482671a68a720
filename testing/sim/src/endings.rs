//! The end of a run on the copies of its cluster: a restored backup, and a promoted standby region.
//!
//! Each copy is drained, and what it had goes into the history.

use std::cell::Cell;
use std::time::{Duration, UNIX_EPOCH};

use bytes::Bytes;
use futures::future::try_join_all;
use phalanx_client::{Client, Error, Message, Peek};
use tokio::time::Instant;

use crate::determinism;
use crate::history::{COPIED_QUEUES, CopyContents, CopyKind, CopyRecord, EventKind, Flow, Recorder};
use crate::nemesis::FaultTarget as _;
use crate::random::Random;
use crate::script::{self, Outcome};
use crate::workload::{Backup, DEDUP_IDS, Ledger, SharedState, number_of};
use crate::world::World;

/// A copy is empty when no queue has given a message for this long. No delay of a run is longer.
const QUIET: Duration = Duration::from_millis(1_500);
/// Chunks of a restore, bytes. Requests of the simulation are small.
const CHUNK_BYTES: usize = 32 * 1024;
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// Restores a backup into a cluster with other nodes and shards, and returns its node.
pub fn start_restored_cluster(world: &mut World, backup: Vec<u8>) -> Outcome<u64> {
    let node = world.start_empty_cluster();
    world.call("the backup is restored", &[node], async move |client| {
        let chunks: Vec<_> =
            backup.chunks(CHUNK_BYTES).map(|chunk| Ok(Bytes::copy_from_slice(chunk))).collect();
        client.admin().restore_backup(futures::stream::iter(chunks)).await?;
        Ok(node)
    })
}

/// Restores and drains a backup.
pub fn restore(world: &mut World, recorder: &Recorder, backup: Backup) -> Outcome {
    let Backup { bytes, began_us, ended_us } = backup;
    let node = start_restored_cluster(world, bytes)?;
    let contents = world.call("the restored cluster is drained", &[node], drain)?;
    let (complete_until_us, taken_until_us) = (began_us, ended_us);
    recorder.add(EventKind::Copy(CopyRecord {
        kind: CopyKind::Backup,
        complete_until_us,
        taken_until_us,
        has_shard_ahead: false,
        contents,
    }));
    Ok(())
}

/// What an operator does when the standbys are gone: moves wait for them.
pub async fn forget_standbys(client: Client, count: usize) -> Outcome {
    // A node that is still repairing its catalog knows of none.
    let mut nodes = Vec::new();
    while nodes.len() < count {
        tokio::time::sleep(RETRY_PAUSE).await;
        nodes = client.admin().standbys().await.map(|standbys| standbys.nodes).unwrap_or_default();
    }
    for node in nodes {
        while client
            .admin()
            .forget_standby(&node.peer_address)
            .await
            .is_err_and(|error| error.is_retryable() || matches!(error, Error::OutcomeUnknown { .. }))
        {
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }
    Ok(())
}

/// The cluster goes back to a copy of its disks that its standbys are ahead of, and goes on from there until
/// they say that they are current.
pub fn go_back(world: &mut World, recorder: &Recorder, shared: &SharedState, mut random: Random) -> Outcome {
    let (members, standby_count) = (world.member_ids(), world.standby_ids().len());
    world.stop_members();
    let copies = world.copy_disks();
    // The history that is given up is not recorded, so a message from it is one that nobody sent.
    for (recorder, goes_back) in [(Recorder::default(), true), (recorder.clone(), false)] {
        members.iter().for_each(|node| world.start(*node));
        let (count, shared, mut random) = (random.within(1..40), shared.clone(), random.clone());
        world.call("the standbys are current", &members, async move |client| {
            let ledger = Ledger { flow: Flow::AfterColdCopy, client: client.clone(), recorder, shared };
            ledger.prepare(QUIET, &mut random).await;
            for _ in 0..count {
                ledger.send(1, 0).await;
            }
            script::wait_for_standbys(client, standby_count).await
        })?;
        if goes_back {
            world.stop_members();
            world.put_disks_back(&copies);
        }
    }
    Ok(())
}

/// Promotes the standbys, which were cut off at `cut_us`. When the regions reach each other again, the first
/// one must stop.
pub fn promote(world: &mut World, recorder: &Recorder, cut_us: u64) -> Outcome {
    let standbys = world.standby_ids();
    let report = world.call("the standbys are promoted", &standbys, script::promote)?;
    let complete_until = report.groups.iter().map(|group| group.complete_until).min().flatten();
    let complete_ms = complete_until.unwrap_or(UNIX_EPOCH).duration_since(UNIX_EPOCH)?.as_millis() as u64;
    let age_us = determinism::wall_ms().saturating_sub(complete_ms).saturating_add(1) * 1_000;
    let complete_until_us = (determinism::now_ns() / 1_000).saturating_sub(age_us);
    let contents = world.call("the promoted region is drained", &standbys, drain)?;
    let taken_until_us = cut_us;
    recorder.add(EventKind::Copy(CopyRecord {
        kind: CopyKind::Standby,
        complete_until_us,
        taken_until_us,
        has_shard_ahead: !report.objections.is_empty(),
        contents,
    }));
    world.reunite_regions();
    world.run_until("the replaced region stops", World::have_members_stopped)
}

/// Consumes the queues that are judged, and then repeats all deduplication ids.
async fn drain(client: Client) -> Outcome<CopyContents> {
    let mut names: Vec<String> =
        client.admin().list_queues().await?.into_iter().map(|queue| queue.name).collect();
    names.retain(|name| {
        let is_of_flow = Flow::ALL.iter().any(|flow| flow.queues().contains(&name.as_str()));
        // A queue that forwards has no consumers.
        is_of_flow && name != Flow::Forwarding.queues()[0]
            || COPIED_QUEUES.iter().any(|number| *name == format!("queue-{number}"))
    });
    let last_message_at = &Cell::new(Instant::now());
    let draining = names.iter().map(async |name| {
        let (receiver, mut numbers) = (client.receiver(name.as_str()), Vec::new());
        // A receive that the network has repeated may hold messages until their leases end.
        while last_message_at.get().elapsed() < QUIET || client.admin().queue_info(name).await?.leased > 0 {
            let deliveries = receiver.receive(100, QUIET / 3).await?;
            numbers
                .extend(deliveries.iter().map(|delivery| (number_of(delivery.body()), delivery.sequence())));
            if !deliveries.is_empty() {
                try_join_all(deliveries.into_iter().map(async |delivery| delivery.ack().await)).await?;
                last_message_at.set(Instant::now());
            }
        }
        // If the clocks of the original were ahead, a delay lasts that much longer here.
        let mut next = (client.admin().queue_info(name).await?.delayed > 0).then_some(0);
        while let Some(from_sequence) = next {
            let page = client.admin().peek(name, Peek { from_sequence, ..Peek::default() }).await?;
            numbers.extend(page.messages.iter().map(|one| (number_of(&one.message.body), one.sequence)));
            next = page.next_sequence;
        }
        Ok::<_, Error>(numbers)
    });
    let mut contents =
        CopyContents { messages: try_join_all(draining).await?.concat(), ..CopyContents::default() };
    for queue in COPIED_QUEUES {
        let name = format!("queue-{queue}");
        if names.contains(&name) {
            let repeated =
                (0..DEDUP_IDS).map(|id| Message::new("again").deduplication_id(format!("dedup-{id}")));
            let results = (0..).zip(client.send(&name, repeated).await?);
            contents
                .unknown_ids
                .extend(results.filter(|(_, sent)| !sent.duplicate).map(|(id, _)| (queue, id)));
        }
    }
    Ok(contents)
}
