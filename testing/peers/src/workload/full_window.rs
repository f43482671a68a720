//! W1, W2 and W3: keep all windows full for a set time.

use phalanx_bench::load::{Load, LoadPlan, StopAfter};

use super::{QUEUE, Workload, WorkloadRun};
use crate::report::Record;
use crate::system::{ClientOptions, System};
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
        Workload::W3 | Workload::W3Headers => LoadPlan::many_queues(span),
        _ => LoadPlan::full(span),
    };
    let queues = match workload {
        Workload::W3 | Workload::W3Headers => {
            (0..limits::QUEUES).map(|place| format!("{QUEUE}-{place}")).collect()
        }
        _ => vec![QUEUE.to_owned()],
    };
    record.body_bytes = plan.body_bytes;
    let has_properties = matches!(workload, Workload::W2Headers | Workload::W3Headers);
    let target = stage.system.connect(ClientOptions { has_properties, avoid: None }).await?;
    for queue in &queues {
        target.create_queue(queue).await?;
    }
    record.set_results(&Load::start(&target, &queues, plan).await?.finish().await?);
    Ok(())
}
