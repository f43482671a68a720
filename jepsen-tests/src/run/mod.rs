//! One run: a cluster, clients and faults. In the end everything is healed, emptied, compared and judged.

mod adoption;
mod cold_copy;
mod drain_progress;
mod failover;
mod finish;
mod setup;
mod standby;

pub use failover::{FailoverSettings, LeaderFault, Trial, failover};
pub use setup::SHARDS;

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use phalanx_client::Client;
use tokio::sync::watch;

use crate::check::gateway_coverage::{MESSAGES_MIN, STRIKES_IN_A_ROW};
use crate::check::{self, CheckResults};
use crate::history::{Facts, Function, Index, Kind, Recorder};
use crate::nemesis::{Fault, Nemesis, Plan};
use crate::report;
use crate::workload::client::{LONGEST_DEADLINE, connect};
use crate::workload::{Clients, SharedContext, balancer, gateways};
use standby::Standby;

/// How often the run checks whether a process has ended by itself.
const SUPERVISE: Duration = Duration::from_millis(200);
/// Pause before the first fault.
const WARM_UP: Duration = Duration::from_secs(2);
/// The clients of the gateways must be back at work this long after a fault, also on an overloaded machine.
const STALL_DEADLINE: Duration = Duration::from_secs(240);

/// The settings of a run.
#[derive(Clone, Debug)]
pub struct Settings {
    /// See [`crate::workload::ALL`]. Several, separated by commas, run at once.
    pub workload: String,
    /// The faults that strike.
    pub faults: Vec<Fault>,
    /// Three or five.
    pub nodes: u64,
    /// How long faults strike.
    pub time: Duration,
    /// Ends the run earlier, after this many rounds of faults.
    pub rounds: Option<u64>,
    /// Pause between two messages of a producer, if not the usual one of the workload.
    pub send_interval: Option<Duration>,
    /// Size of a log segment, if not the usual one.
    pub segment_bytes: Option<u64>,
    /// Decides faults and clients.
    pub seed: u64,
    /// The server.
    pub binary: PathBuf,
    /// The program that has the command `check`.
    pub cli: PathBuf,
    /// Another version of the server.
    pub other: Option<PathBuf>,
    /// Where everything is written.
    pub dir: PathBuf,
    /// The planted bug that a binary with such bugs puts into force.
    pub canary: Option<String>,
    /// The arguments that repeat the run.
    pub words: Vec<String>,
}

impl Settings {
    fn has_workload(&self, name: &str) -> bool {
        self.workload.split(',').any(|one| one == name)
    }
}

/// Learns from time to time how far a run is.
pub trait Watch: Send {
    /// Called with the time since the start, the number of events, confirmed sends and faults, and what is
    /// being done.
    fn tell(&mut self, done: Duration, events: usize, confirmed: u64, faults: u64, what: &str);
}

/// Runs, and writes history, results and pictures. If the run is interrupted or cannot go on, everything that
/// it started ends, and what there is so far is judged.
///
/// # Errors
/// When nothing could be written.
pub async fn run(
    settings: &Settings,
    watch: &mut dyn Watch,
    interrupted: impl Future<Output = ()>,
) -> Result<CheckResults, String> {
    prepare_dir(settings)?;
    let recorder = Recorder::default();
    watch.tell(Duration::ZERO, 0, 0, 0, "starting");
    let outcome = or_interrupted(act(settings, &recorder, watch), interrupted).await;
    watch.tell(settings.time, recorder.counts().0, recorder.counts().1, 0, "checking");
    conclude(&settings.dir, &recorder, outcome)
}

fn prepare_dir(settings: &Settings) -> Result<(), String> {
    let dir = &settings.dir;
    // The nodes would start with the messages of that run, which the checkers would take for unexpected ones.
    if dir.join("seed").exists() {
        return Err(format!("{} holds an earlier run: remove it, or name another directory", dir.display()));
    }
    std::fs::create_dir_all(dir).map_err(|error| format!("{}: {error}", dir.display()))?;
    write(dir, "seed", &format!("{}\n", settings.seed))?;
    write(dir, "command", &(settings.words.join("\n") + "\n"))
}

/// Runs `act`, unless it is interrupted: then it is dropped, with all that it holds.
async fn or_interrupted<T>(
    act: impl Future<Output = Result<T, String>>,
    interrupted: impl Future<Output = ()>,
) -> Result<T, String> {
    tokio::select! {
        outcome = act => outcome,
        () = interrupted => Err("interrupted".to_owned()),
    }
}

/// Judges what was recorded, and writes all files.
fn conclude(dir: &Path, recorder: &Recorder, outcome: Result<(), String>) -> Result<CheckResults, String> {
    let events = recorder.events();
    write(dir, "history.edn", &crate::history::to_text(&events))?;
    let mut results = check::check(&events);
    if let Err(why) = outcome {
        results.mark_incomplete(why);
    }
    write(dir, "results.edn", &report::results(&results))?;
    write(dir, "series.edn", &report::Series::of(&events).to_edn().to_string())?;
    write(dir, "timeline.html", &report::timeline(&events))?;
    write(dir, "latency.svg", &report::latency(&events))?;
    Ok(results)
}

fn write(dir: &Path, name: &str, text: &str) -> Result<(), String> {
    let path = dir.join(name);
    std::fs::write(&path, text).map_err(|error| format!("{}: {error}", path.display()))
}

async fn act(settings: &Settings, recorder: &Recorder, watch: &mut dyn Watch) -> Result<(), String> {
    let (cluster, machines) = setup::build(settings).await?;
    let addresses = cluster.addresses();
    let client = connect(&addresses, LONGEST_DEADLINE, false).map_err(|error| error.to_string())?;
    let mut nemesis = Nemesis {
        cluster,
        machines,
        recorder: recorder.clone(),
        client: client.clone(),
        queue: String::new(),
        lost_disks: Vec::new(),
        rejoining: Vec::new(),
        ailments: Vec::new(),
        versions: settings.other.iter().chain([&settings.binary]).cloned().collect(),
    };
    let started = nemesis.cluster.start_all().await;
    started.map_err(|error| format!("the cluster does not start: {error}"))?;
    let (stop, stopped) = watch::channel(false);
    let usual_interval = match settings.workload.as_str() {
        workload if !gateways::needed_by(workload).is_empty() => gateways::SEND_INTERVAL,
        _ if settings.has_workload("mixed") => Duration::from_millis(40),
        _ => Duration::from_millis(8),
    };
    let shared = SharedContext {
        addresses,
        recorder: recorder.clone(),
        stop: stopped,
        send_interval: settings.send_interval.unwrap_or(usual_interval),
        cli: settings.cli.clone(),
        dir: settings.dir.clone(),
    };
    let mut clients = Clients::new(shared, settings.seed);
    let mut standby = start_work(settings, &mut nemesis, &mut clients).await?;
    adoption::wait_for_adoption(settings, &mut nemesis.cluster).await?;
    let faults = strike_until_time_is_over(settings, &mut nemesis, watch);
    let result = match &mut standby {
        Some(standby) => standby.cut_off_during(faults).await,
        None => faults.await,
    };
    result.map_err(|error| format!("a fault could not be caused: {error}"))?;
    watch.tell(settings.time, recorder.counts().0, recorder.counts().1, 0, "healed, draining");
    finish::wait_for_leaders(&mut nemesis, &client).await;
    adoption::wait_for_adoption(settings, &mut nemesis.cluster).await?;
    stop.send_replace(true);
    clients.join().await?;
    finish::finish(&mut nemesis, &client).await?;
    adoption::require_strikes(settings, &nemesis.recorder)?;
    let Some(standby) = standby else { return Ok(()) };
    standby.finish().await.map_err(|error| format!("the standby does not stop: {error}"))
}

/// Starts the clients and the standby, and does all that must come before the faults.
async fn start_work(
    settings: &Settings,
    nemesis: &mut Nemesis,
    clients: &mut Clients,
) -> Result<Option<Standby>, String> {
    let mut standby = None;
    if settings.has_workload("cold-copy") {
        standby = start_standby(settings, nemesis).await?;
        let gone_back = cold_copy::go_back(&mut nemesis.cluster, &nemesis.recorder, settings.seed).await;
        gone_back.map_err(|error| format!("going back to a cold copy: {error}"))?;
    }
    prepare(clients, &nemesis.client, &settings.workload).await?;
    nemesis.queue = first_queue(&nemesis.recorder);
    // In all other runs, its first copy is made under load.
    if standby.is_none() {
        standby = start_standby(settings, nemesis).await?;
    }
    // The balancer needs a minute of steady load under one leader of the catalog, which faults do not leave.
    if settings.has_workload("balancer") {
        balancer::wait_for_move(&nemesis.client, &nemesis.recorder).await;
    }
    Ok(standby)
}

async fn start_standby(settings: &Settings, nemesis: &mut Nemesis) -> Result<Option<Standby>, String> {
    let standby = Standby::start(settings, &mut nemesis.cluster, &nemesis.recorder).await;
    standby.map_err(|error| format!("the standby does not follow: {error}"))
}

/// Creates the queues of each workload, and starts its clients. The calls wait until all shards have leaders.
async fn prepare(clients: &mut Clients, client: &Client, workload: &str) -> Result<(), String> {
    for workload in workload.split(',') {
        clients.start(client, workload).await?;
    }
    Ok(())
}

fn first_queue(recorder: &Recorder) -> String {
    let events = recorder.events();
    let first = events.into_iter().find(|event| event.f == Function::Queue);
    first.and_then(|event| event.facts.queue).unwrap_or_default()
}

/// Lets faults strike for the time of the run, and then heals everything.
async fn strike_until_time_is_over(
    settings: &Settings,
    nemesis: &mut Nemesis,
    watch: &mut dyn Watch,
) -> std::io::Result<()> {
    let begin = Instant::now();
    let mut faults = 0;
    let mut rounds = 0;
    let mut plan = Plan::new(&settings.faults, settings.seed);
    supervise_for(nemesis, WARM_UP, begin, faults, watch, "warming up").await?;
    let declared = Index::new(&nemesis.recorder.events()).unwrap_or_default();
    let (mut strikes, mut calm_since_ns) = (0, 0);
    while let Some(strike) = plan.next() {
        supervise_for(nemesis, strike.pause, begin, faults, watch, "calm").await?;
        if begin.elapsed() >= settings.time {
            break;
        }
        if strikes % STRIKES_IN_A_ROW == 0 && !wait_for_drivers(nemesis, &declared, calm_since_ns).await? {
            break;
        }
        let names: Vec<&str> = strike.faults.iter().map(|fault| fault.name()).collect();
        nemesis.strike(&strike).await?;
        faults += strike.faults.len() as u64;
        supervise_for(nemesis, strike.duration, begin, faults, watch, &names.join(" + ")).await?;
        nemesis.heal().await?;
        (strikes, calm_since_ns) = (strikes + 1, nemesis.recorder.now_ns());
        rounds += u64::from(plan.is_round_over());
        if settings.rounds == Some(rounds) {
            break;
        }
    }
    while settings.faults.is_empty() && settings.rounds.is_none() && begin.elapsed() < settings.time {
        supervise_for(nemesis, SUPERVISE, begin, faults, watch, "calm").await?;
    }
    nemesis.heal().await?;
    nemesis.recorder.note(Function::Healed, Kind::Info, Facts::default());
    Ok(())
}

/// Waits until messages have gone into and out of each queue of the gateways. Returns whether they have.
async fn wait_for_drivers(nemesis: &mut Nemesis, declared: &Index, since_ns: u64) -> std::io::Result<bool> {
    let (begin, recorder) = (Instant::now(), nemesis.recorder.clone());
    for queue in declared.driven_queues() {
        let count = |f| recorder.count_since(since_ns, queue, f);
        while count(Function::Enqueue).min(count(Function::Dequeue)) < MESSAGES_MIN {
            if begin.elapsed() > STALL_DEADLINE {
                let (queue, took_ms) = (Some(queue.to_owned()), Some(begin.elapsed().as_millis() as u64));
                recorder.note(Function::Stall, Kind::Info, Facts { queue, took_ms, ..Facts::default() });
                return Ok(false);
            }
            nemesis.supervise()?;
            tokio::time::sleep(SUPERVISE).await;
        }
    }
    Ok(true)
}

async fn supervise_for(
    nemesis: &mut Nemesis,
    time: Duration,
    begin: Instant,
    faults: u64,
    watch: &mut dyn Watch,
    what: &str,
) -> std::io::Result<()> {
    let end = Instant::now() + time;
    while Instant::now() < end {
        nemesis.supervise()?;
        let (events, confirmed) = nemesis.recorder.counts();
        watch.tell(begin.elapsed(), events, confirmed, faults, what);
        tokio::time::sleep(SUPERVISE.min(end.saturating_duration_since(Instant::now()))).await;
    }
    Ok(())
}
