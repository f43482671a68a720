//! W5: kills the leader of the queue during W2, and does not start it again.

use phalanx_bench::load::{Load, LoadPlan, StopAfter};

use super::{QUEUE, WorkloadRun};
use crate::report::Record;
use crate::system::{ClientOptions, System};
use crate::target::Target as _;
use crate::{Error, limits};

pub(super) async fn run<S: System>(stage: &mut WorkloadRun<S>, record: &mut Record) -> Result<(), Error> {
    let WorkloadRun { system, watch, sizes } = stage;
    let admin = system.connect(ClientOptions::default()).await?;
    admin.create_queue(QUEUE).await?;
    let leader = system.leader(&admin, QUEUE).await?;
    let leader = leader.ok_or_else(|| Error::failed("w5", "no other node could lead"))?;
    let target = system.connect(ClientOptions { avoid: Some(leader), has_properties: false }).await?;

    let plan = LoadPlan { await_duplicates: true, ..LoadPlan::full(StopAfter::Time(sizes.kill_span)) };
    let load = Load::start(&target, &[QUEUE.to_owned()], plan).await?;
    tokio::time::sleep(limits::WARM_UP + sizes.kill_span.mul_f64(limits::KILL_AFTER_SHARE)).await;
    if let Some(pid) = system.pids()[leader] {
        watch.expect_exit(pid);
    }
    load.state().confirmations().reset();
    system.kill(leader).await?;
    record.set_results(&load.finish().await?);
    Ok(())
}
