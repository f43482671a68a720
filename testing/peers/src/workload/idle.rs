//! Idle: measures the CPU time of a cluster without load.

use phalanx_bench::machine::ResourceMonitor;

use super::WorkloadRun;
use crate::report::Record;
use crate::system::System;
use crate::{Error, limits};

pub(super) async fn run<S: System>(stage: &mut WorkloadRun<S>, record: &mut Record) -> Result<(), Error> {
    tokio::time::sleep(limits::IDLE_SETTLE).await;
    stage.watch = ResourceMonitor::start(super::pids(&stage.system));
    tokio::time::sleep(stage.sizes.span).await;
    let usage = stage.watch.finish();
    record.idle_core_percent = Some(usage.server_cpu_seconds / stage.sizes.span.as_secs_f64() * 100.0);
    Ok(())
}
