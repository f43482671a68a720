//! Proves that the workload `bulk` has its bodies written once.

use std::time::{Duration, Instant};

use super::Settings;
use crate::cluster::Cluster;
use crate::history::{Function, Recorder};
use crate::machine::ADOPTED_MARK;
use crate::nemesis::Fault;

const COUNTER: &str = "phalanx_checkpoint_adopted_bytes_total";
const DEADLINE: Duration = Duration::from_secs(90);
const PAUSE: Duration = Duration::from_millis(500);

/// In a run with that workload, each fault must have struck, and `flip` must have hit an adopted segment.
pub(super) fn require_strikes(settings: &Settings, recorder: &Recorder) -> Result<(), String> {
    if !settings.has_workload("bulk") {
        return Ok(());
    }
    let events = recorder.events();
    for fault in &settings.faults {
        let (function, text) = match fault {
            Fault::Flip => (Function::Damage, ADOPTED_MARK.to_owned()),
            _ => (Function::Fault, format!(" {} [", fault.name())),
        };
        let mut notes = events.iter().filter(|event| event.f == function);
        if !notes.any(|event| event.facts.note.as_deref().is_some_and(|note| note.contains(&text))) {
            return Err(format!("{} has struck no adopted segment: give the run more time", fault.name()));
        }
    }
    Ok(())
}

/// In a run with that workload, waits until the counter has risen on a majority of the nodes.
pub(super) async fn wait_for_adoption(settings: &Settings, cluster: &mut Cluster) -> Result<(), String> {
    if !settings.has_workload("bulk") {
        return Ok(());
    }
    let since = Instant::now();
    let mut first_counts = vec![None; settings.nodes as usize];
    while since.elapsed() < DEADLINE {
        let mut risen = 0;
        for (id, first) in (1..).zip(&mut first_counts) {
            if let Some(count) = cluster.counter(id, COUNTER).await {
                risen += u64::from(count > *first.get_or_insert(count));
            }
        }
        if risen > settings.nodes / 2 {
            return Ok(());
        }
        tokio::time::sleep(PAUSE).await;
    }
    Err(format!("{COUNTER} does not rise, so the run says nothing about adopted segments"))
}
