//! W6: measures the throughput of the system, then offers a multiple of it.

use phalanx_bench::load::{Load, LoadPlan, SendRate, StopAfter};

use super::{QUEUE, WorkloadRun};
use crate::report::Record;
use crate::system::{ClientOptions, System};
use crate::target::Target as _;
use crate::{Error, limits};

/// Queue on which the capacity is measured.
const CAPACITY_QUEUE: &str = "capacity";

pub(super) async fn run<S: System>(stage: &mut WorkloadRun<S>, record: &mut Record) -> Result<(), Error> {
    let target = stage.system.connect(ClientOptions::default()).await?;
    target.create_queue(CAPACITY_QUEUE).await?;
    target.create_queue(QUEUE).await?;

    let plan = LoadPlan::full(StopAfter::Time(stage.sizes.span));
    let capacity = Load::start(&target, &[CAPACITY_QUEUE.to_owned()], plan).await?.finish().await?;
    let offered = capacity.sent_per_second() * limits::OVERLOAD;
    record.confirmed += capacity.confirmed;
    record.capacity_per_second = Some(capacity.sent_per_second());
    record.capacity_p99_ms = capacity.send_latencies.ms(0.99);
    record.offered_per_second = Some(offered);

    let plan = LoadPlan {
        producers: limits::OVERLOAD_CLIENTS,
        producer_window: limits::OVERLOAD_WINDOW,
        send_rate: SendRate::PerSecond(offered),
        ..LoadPlan::full(StopAfter::Time(stage.sizes.overload_span))
    };
    record.set_results(&Load::start(&target, &[QUEUE.to_owned()], plan).await?.finish().await?);
    Ok(())
}
