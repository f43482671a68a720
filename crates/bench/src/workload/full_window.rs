//! W1, W2 and W3: keep all windows full for a set time.

use super::{QUEUE, Workload, WorkloadRun};
use crate::load::{Load, LoadPlan, StopAfter};
use crate::report::Record;
use crate::system::System;
use crate::target::Target as _;
use crate::{Error, limits};

pub(super) async fn run<S: System>(
    stage: &mut WorkloadRun<S>,
    workload: Workload,
    record: &mut Record,
) -> Result<(), Error> {
    let span = StopAfter::Time(stage.sizes.span);
    let plan = match workload {
        Workload::W1 => LoadPlan::one_send(span),
        Workload::W2Large => LoadPlan { body_bytes: limits::LARGE_BODY_BYTES, ..LoadPlan::full(span) },
        Workload::W3 => LoadPlan::many_queues(span),
        _ => LoadPlan::full(span),
    };
    let queues = match workload {
        Workload::W3 => (0..limits::QUEUES).map(|place| format!("{QUEUE}-{place}")).collect(),
        _ => vec![QUEUE.to_owned()],
    };
    record.body_bytes = plan.body_bytes;
    let target = stage.system.connect(None).await?;
    for queue in &queues {
        target.create_queue(queue).await?;
    }
    record.set_results(&Load::start(&target, &queues, plan).await?.finish().await?);
    Ok(())
}
