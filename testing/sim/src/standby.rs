//! Two regions: the standbys follow under faults, the first region is lost, and they are promoted under more
//! faults. They must have all that their report claims, in order and once, and agree with each other.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::{Duration, UNIX_EPOCH};

use phalanx_client::{Client, Conditions, Promotion, QueueSettings, TopicSettings};

use crate::history::{EventKind, Recorder};
use crate::nemesis::FaultTarget as _;
use crate::net::Transport;
use crate::random::Random;
use crate::script::{Outcome, promote, wait_for_standbys};
use crate::world::{Setup, World};
use crate::{determinism, run, trace};

const FIRST: [u64; 3] = [1, 2, 3];
const STANDBYS: [u64; 3] = [4, 5, 6];
/// Where messages are sent, and where they arrive.
const ROUTES: [(&str, &str); 2] = [("plain", "plain"), ("topic", "bound")];
const PAUSE: Duration = Duration::from_millis(40);
/// Messages that are sent after the promotion have numbers from here on.
const FIRST_NEW: u64 = 1 << 32;

/// The time of day at which each message to the queue `plain` was confirmed, by its number.
type Confirmed = BTreeMap<u64, u64>;

struct Regions {
    world: World,
    random: Random,
}

/// Runs one seed, and describes it. A process can do this only once.
///
/// # Errors
/// The promise that was broken.
pub fn run(seed: u64, transport: Transport) -> Outcome<String> {
    determinism::begin(seed);
    let _guard = trace::subscribe(tracing::Level::INFO);
    let setup = Setup { standbys: 3, ..run::three_nodes(seed, transport) };
    let recorder = Recorder::default();
    let world = World::new(seed, &setup, transport, recorder.clone());
    let mut regions = Regions { world, random: Random::new(seed, 74) };
    let confirmed = regions.follow_under_faults()?;
    let report = regions.promote_under_faults()?;
    let (sent, absent) = (confirmed.len(), report.absent_nodes.clone());
    let lost = regions.world.call("the promoted region is drained", &STANDBYS, async |client| {
        verify(client, confirmed, report).await
    })?;
    regions.world.run_until("the promoted replicas agree", |world| world.are_identical(&STANDBYS))?;
    regions.world.run_until("the replaced region stops", World::have_members_stopped)?;
    for event in recorder.take().events {
        match event.kind {
            EventKind::Stopped { node, why, planted: None } if !absent.contains(&node) => {
                return Err(format!("node {node} has stopped: {why}").into());
            }
            _ => {}
        }
    }
    Ok(format!(
        "trace {:016x}, {sent} confirmed, {lost} lost within the lag, absent {absent:?}",
        trace::result().0
    ))
}

impl Regions {
    fn pass(&mut self, ms: std::ops::Range<u64>) -> Outcome {
        let until = self.world.now() + Duration::from_millis(self.random.within(ms));
        self.world.run_until("time passes", |world| world.now() >= until)
    }

    fn cut(&mut self, some: &[u64], others: &[u64]) {
        for (one, other) in some.iter().flat_map(|one| others.iter().map(move |other| (*one, *other))) {
            self.world.cut(one, other);
            self.world.cut(other, one);
        }
    }

    fn strike(&mut self, rotting: u64) {
        let (member, standby) = (*self.random.pick(&FIRST), *self.random.pick(&STANDBYS));
        match self.random.within(0..8) {
            0 => self.cut(&FIRST, &STANDBYS),
            1 => self.cut(&[member], &STANDBYS),
            2 => self.cut(&[member], &[member % 3 + 1, (member + 1) % 3 + 1]),
            3 => self.world.kill(member),
            4 => self.world.cut_power(standby, self.random.within(0..4)),
            5 => self.world.delay(80),
            6 => {
                self.world.kill(rotting);
                self.world.damage_log_end(rotting, &mut self.random);
            }
            _ => _ = self.world.move_queue(None, self.random.next()),
        }
    }

    fn follow_under_faults(&mut self) -> Outcome<Confirmed> {
        self.world.call("the queues are there", &FIRST, prepare)?;
        let (confirmed, is_over) = (Rc::<RefCell<Confirmed>>::default(), Rc::new(Cell::new(false)));
        let shared = (Rc::clone(&confirmed), Rc::clone(&is_over));
        self.world.spawn(&FIRST, async |client| send(client, shared.0, shared.1).await);
        let rotting = *self.random.pick(&STANDBYS);
        if self.random.chance(30) {
            self.world.add_shards(3, Duration::from_millis(self.random.within(0..8_000)));
        }
        for _ in 0..3 {
            self.strike(rotting);
            self.pass(500..3_000)?;
            FIRST.into_iter().chain(STANDBYS).for_each(|node| self.world.start(node));
            self.world.heal_network();
        }
        self.world.call("the standbys are current", &FIRST, async |client| {
            wait_for_standbys(client, STANDBYS.len()).await
        })?;
        // So that the groups stop at different moments.
        self.strike(rotting);
        self.strike(rotting);
        self.pass(0..2_000)?;
        FIRST.into_iter().for_each(|node| self.world.kill(node));
        is_over.set(true);
        STANDBYS.into_iter().for_each(|node| self.world.start(node));
        self.world.heal_network();
        Ok(confirmed.take())
    }

    fn promote_under_faults(&mut self) -> Outcome<Promotion> {
        let absent = self.random.chance(25).then(|| *self.random.pick(&STANDBYS));
        absent.into_iter().for_each(|node| self.world.kill(node));
        self.world.spawn(&STANDBYS, promote);
        for _ in 0..self.random.within(0..4) {
            let node = *self.random.pick(&STANDBYS);
            self.pass(0..900)?;
            self.world.cut_power(node, self.random.within(0..12));
            self.pass(100..300)?;
            if Some(node) != absent {
                self.world.start(node);
            }
        }
        let report = self.world.call("the standbys are promoted", &STANDBYS, promote)?;
        for &node in &report.absent_nodes {
            self.world.restart_empty(node);
        }
        self.world.reunite_regions();
        Ok(report)
    }
}

async fn prepare(client: Client) -> Outcome {
    let admin = client.admin();
    admin.create_queue("plain", QueueSettings::default()).await?;
    admin.create_topic("topic", TopicSettings::default()).await?;
    admin.create_queue("bound", QueueSettings::default()).await?;
    admin.create_binding("topic", "all", "bound", Conditions::default(), None).await?;
    Ok(())
}

async fn send(client: Client, confirmed: Rc<RefCell<Confirmed>>, is_over: Rc<Cell<bool>>) -> Outcome {
    for number in (0_u64..).take_while(|_| !is_over.get()) {
        client.send("plain", [number.to_string()]).await?;
        confirmed.borrow_mut().insert(number, determinism::wall_ms());
        client.send("topic", [number.to_string()]).await?;
        tokio::time::sleep(PAUSE).await;
    }
    Ok(())
}

/// Returns how many confirmed messages are missing.
async fn verify(client: Client, confirmed: Confirmed, report: Promotion) -> Outcome<usize> {
    let mut kept = BTreeMap::new();
    for (entrance, queue) in ROUTES {
        client.send(entrance, [FIRST_NEW.to_string()]).await?;
        let (receiver, mut numbers) = (client.receiver(queue), Vec::<u64>::new());
        while numbers.last() != Some(&FIRST_NEW) {
            for delivery in receiver.receive(100, Duration::from_secs(1)).await? {
                numbers.push(std::str::from_utf8(delivery.body())?.parse()?);
                delivery.ack().await?;
            }
        }
        if !numbers.is_sorted_by(|one, next| one < next) {
            return Err(format!("{queue} has {numbers:?}").into());
        }
        kept.insert(queue, numbers);
    }
    let shard = client.admin().queue_info("plain").await?.queue.shard;
    let group = &report.groups[shard as usize];
    let complete_ms =
        group.complete_until.unwrap_or(UNIX_EPOCH).duration_since(UNIX_EPOCH)?.as_millis() as u64;
    let lost: Vec<_> = confirmed.iter().filter(|(number, _)| !kept["plain"].contains(number)).collect();
    match lost.iter().find(|(_, confirmed_ms)| **confirmed_ms < complete_ms) {
        Some(lost) => Err(format!("{lost:?} is lost, in spite of {group:?}").into()),
        None => Ok(lost.len()),
    }
}
