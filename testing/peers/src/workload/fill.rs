//! W4: fills a queue while nobody consumes, then drains it.

use phalanx_bench::load::{Load, LoadPlan, StopAfter};

use super::{QUEUE, WorkloadRun};
use crate::report::Record;
use crate::system::{ClientOptions, System};
use crate::target::Target as _;
use crate::{Error, limits};

pub(super) async fn run<S: System>(stage: &mut WorkloadRun<S>, record: &mut Record) -> Result<(), Error> {
    let messages = StopAfter::Messages(stage.sizes.messages);
    let target = stage.system.connect(ClientOptions::default()).await?;
    let queues = [QUEUE.to_owned()];
    target.create_queue(QUEUE).await?;

    let body_bytes = stage.sizes.body_bytes;
    let window = (limits::FILL_WINDOW_BYTES / body_bytes).clamp(1, limits::WINDOW);
    let full = |span| LoadPlan {
        body_bytes,
        producer_window: window,
        consumer_window: window,
        ..LoadPlan::full(span)
    };
    record.body_bytes = body_bytes;
    let plan = LoadPlan { consumers: 0, ..full(messages) };
    let (filled, sent) = Load::start(&target, &queues, plan).await?.finish_with_sent().await?;
    let plan = LoadPlan { producers: 0, ..full(StopAfter::Messages(0)) };
    let drained = Load::start_after(&target, &queues, plan, sent).await?.finish().await?;

    record.set_results(&filled);
    record.consumed_per_second = Some(drained.consumed_per_second());
    record.verdict = drained.verdict;
    Ok(())
}
