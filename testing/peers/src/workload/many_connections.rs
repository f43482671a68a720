//! W7: W2, while the consumers of thousands of other connections wait at other queues.

use futures::stream::{self, StreamExt as _, TryStreamExt as _};
use phalanx_bench::load::{Load, LoadPlan, StopAfter};
use phalanx_os::process::{descendants, resident_kib};

use super::{QUEUE, WorkloadRun, pids};
use crate::report::Record;
use crate::system::{ClientOptions, System};
use crate::target::Target;
use crate::{Error, limits};

pub(super) async fn run<S: System>(stage: &mut WorkloadRun<S>, record: &mut Record) -> Result<(), Error> {
    let connections = stage.sizes.connections;
    let needed = connections as u64 * limits::FILES_PER_CONNECTION + limits::FILES_BESIDE;
    let allowed = phalanx_os::descriptors::raise_limit();
    if allowed < needed {
        let message = format!("{connections} connections need {needed} open files, {allowed} are allowed");
        return Err(Error::cannot_run("w7", message));
    }
    let target = stage.system.connect(ClientOptions::default()).await?;
    target.create_queue(QUEUE).await?;
    let idle_queues: Vec<String> = (0..limits::QUIET_QUEUES).map(|place| format!("quiet-{place}")).collect();
    for queue in &idle_queues {
        target.create_queue(queue).await?;
    }
    let roots = pids(&stage.system);
    let before_kib = resident_kib_now(&roots);
    let idle_consumers = open_consumers(&target, &idle_queues, connections).await?;
    let kib = resident_kib_now(&roots).saturating_sub(before_kib);
    record.connections = Some(idle_consumers.len());
    record.kib_per_connection = Some(kib as f64 / idle_consumers.len().max(1) as f64);

    let plan = LoadPlan::full(StopAfter::Time(stage.sizes.span));
    record.set_results(&Load::start(&target, &[QUEUE.to_owned()], plan).await?.finish().await?);
    drop(idle_consumers);
    Ok(())
}

/// Opens the idle consumers, several at a time.
async fn open_consumers<T: Target>(
    target: &T,
    queues: &[String],
    connections: usize,
) -> Result<Vec<T::Consumer>, phalanx_bench::Error> {
    let places = (0..connections).map(|place| queues[place % queues.len()].clone());
    let opening = stream::iter(places).map(|queue| {
        let target = target.clone();
        async move { target.consumer(&queue, 1).await }
    });
    opening.buffer_unordered(limits::CONNECTING_AT_ONCE).try_collect().await
}

/// Current resident memory of these processes and their descendants, KiB.
fn resident_kib_now(roots: &[u32]) -> u64 {
    descendants(roots).into_iter().filter_map(resident_kib).sum()
}
