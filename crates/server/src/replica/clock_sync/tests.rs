//! Tests of how the peers' responses are evaluated, and that waiting for them does not shift wall-clock
//! times.

use phalanx_levels::Feature;
use phalanx_state_machine::wall_clock::WallClock;
use tokio::time::sleep;

use super::*;
use crate::platform::clock::{Clock, FeatureLevel, TokioClock};
use crate::platform::time_of_day::TimeOfDay;

/// The offset of wall-clock time from machine time in the last entry before the restart, ms.
const STORED_OFFSET_MS: i64 = 3_600_000;
const SLOW: Duration = Duration::from_millis(900);

fn fresh(wall_ms: u64) -> TimeResponse {
    TimeResponse { in_step: false, machine_time_ms: 1, wall_ms, wall_offset_ms: 0 }
}

fn verdict(responses: &[TimeResponse], own_wall_ms: u64, replicas: usize) -> GroupTime {
    let at_once = |time: &TimeResponse| PeerClockReading {
        time: *time,
        asked_at: Duration::ZERO,
        received_at: Duration::ZERO,
    };
    evaluate_responses(responses.iter().map(at_once), own_wall_ms, Duration::ZERO, replicas)
}

#[test]
fn whoever_was_there_knows() {
    let there =
        |machine_time_ms| TimeResponse { in_step: true, machine_time_ms, wall_ms: 99, wall_offset_ms: 0 };
    assert_eq!(verdict(&[there(5)], 700, 3), GroupTime::Known(5));
    assert_eq!(verdict(&[fresh(900), there(5)], 700, 3), GroupTime::Known(5));
    assert_eq!(verdict(&[there(6), there(5)], 700, 3), GroupTime::Known(6));
}

#[test]
fn only_a_majority_that_has_just_started_moves_time_and_by_its_median() {
    let start = |wall_ms, all| GroupTime::ClusterStart { wall_ms, all_responded: all };
    assert_eq!(verdict(&[], 700, 1), start(700, true));
    assert_eq!(verdict(&[], 700, 3), GroupTime::Undecided);
    assert_eq!(verdict(&[fresh(100)], 700, 3), start(100, false));
    assert_eq!(verdict(&[fresh(900_000), fresh(710)], 700, 3), start(710, true));
    assert_eq!(verdict(&[fresh(710)], 700, 4), GroupTime::Undecided);
}

#[derive(Clone, Copy, Debug)]
enum Peer {
    /// The peer has just started. Its response takes this long to arrive.
    Started(Duration),
    /// The peer has kept running, and responds immediately.
    InStep,
    Silent,
}

/// A group whose clocks all agree.
struct SlowGroup<'a> {
    clock: Arc<TokioClock>,
    peers: &'a [Peer],
    replay: Duration,
}

impl TimeSources for SlowGroup<'_> {
    fn other_voters(&self) -> Vec<NodeId> {
        (0..self.peers.len() as NodeId).collect()
    }

    async fn ask_time(&self, node: NodeId) -> Option<TimeResponse> {
        let wall_ms = self.clock.wall_ms();
        let machine_time_ms = wall_ms.saturating_add_signed(-STORED_OFFSET_MS);
        let (delay, answer) = match self.peers[node as usize] {
            Peer::Started(delay) => (delay, Some(fresh(wall_ms))),
            Peer::InStep => (
                Duration::ZERO,
                Some(TimeResponse { in_step: true, machine_time_ms, wall_ms, wall_offset_ms: 0 }),
            ),
            Peer::Silent => (SLOW, None),
        };
        sleep(delay).await;
        answer
    }

    async fn wait_applied(&self) {
        sleep(self.replay).await;
    }
}

/// By how much the first entry after a restart shifts the timestamps of stored messages, ms.
async fn moved_ms(peers: &[Peer], replay: Duration) -> i64 {
    let group = SlowGroup { clock: Arc::default(), peers, replay };
    let level = Arc::new(FeatureLevel::default());
    let day = Arc::new(TimeOfDay::default());
    level.raise_to(Feature::LevelInBatches.level());
    day.update(group.clock.wall_ms(), group.clock.monotonic(), 0, 0);
    let clock = MachineClock::new(group.clock.clone(), level, day);
    clock.observe(1_000);
    clock.observe_wall(WallClock::new(STORED_OFFSET_MS, 1));
    synchronize(1, &clock, &group).await;
    clock.begin_term();
    clock.batch(Vec::new()).wall_offset_ms - STORED_OFFSET_MS
}

#[tokio::test(start_paused = true)]
async fn a_slow_start_does_not_move_the_times_of_stored_messages() {
    let quick = Peer::Started(Duration::ZERO);
    let slow = Peer::Started(SLOW);
    let starts: [(&[Peer], Duration); 5] = [
        (&[], SLOW),
        (&[quick, quick], SLOW),
        (&[slow, slow], Duration::ZERO),
        (&[quick, Peer::Silent], Duration::ZERO),
        (&[Peer::InStep, Peer::Silent], Duration::ZERO),
    ];
    let mut moved = Vec::new();
    for (peers, replay) in starts {
        moved.push(moved_ms(peers, replay).await);
    }
    assert_eq!(moved, [0; 5]);
}
