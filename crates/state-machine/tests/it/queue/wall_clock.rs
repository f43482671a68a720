//! Two clocks: only what waits for a time of day follows the wall clock.

use phalanx_levels::LEVEL;
use phalanx_state_machine::command::{
    CommandKind, DeliveryOptions, NewMessage, PlanSchedule, PutSchedule, QueueSettings, Send,
};
use phalanx_state_machine::machine::{MessageState, PeekQuery};

use super::scenario::{Scenario, UID, grouped, message};

const HOUR_MS: u64 = 3_600_000;
const HOUR: i64 = HOUR_MS as i64;

impl Scenario {
    /// Entries carry the time of day, which equals machine time at first.
    fn with_wall_clock(settings: QueueSettings) -> Self {
        let mut queue = Self::with(settings);
        queue.wall_offset_ms = Some(0);
        queue.at(0).tick();
        queue
    }

    /// Sets the wall clock: from now on it is ahead of machine time by that much.
    fn set_clock(&mut self, now_ms: u64, offset_ms: i64) {
        self.wall_offset_ms = Some(offset_ms);
        self.at(now_ms).tick();
        self.restart();
    }

    fn send_timed(&mut self, now_ms: u64, body: &str, terms: DeliveryOptions) {
        let messages = vec![NewMessage { options: Some(Box::new(terms)), ..grouped(body) }];
        self.at(now_ms).send_as(Send { messages, ..Send::default() });
    }

    fn put_schedule(&mut self, now_ms: u64) {
        let (cron, time_zone) = ("".into(), "".into());
        let put = PutSchedule { uid: UID, name: "s".into(), cron, time_zone, message: message("tick") };
        self.at(now_ms).apply(CommandKind::PutSchedule(put));
    }

    /// Plans a schedule for each full hour, as a leader does, until nothing is due.
    fn run_hourly(&mut self, now_ms: u64) -> u64 {
        self.at(now_ms).tick();
        while let Some((uid, row)) = self.machine.next_unplanned() {
            let next_ms = (row.after_ms / HOUR_MS + 1) * HOUR_MS;
            let plan = PlanSchedule { uid, name: row.name, after_ms: row.after_ms, next_ms };
            self.at(now_ms).apply(CommandKind::PlanSchedule(plan));
            self.at(now_ms).tick();
        }
        self.restart();
        self.info().sent_total
    }
}

fn at(deliver_at_ms: u64) -> DeliveryOptions {
    DeliveryOptions { deliver_at_ms, ..DeliveryOptions::default() }
}

#[test]
fn a_clock_that_was_slow_and_is_set_right_makes_due_what_is_due() {
    let mut queue =
        Scenario::with_wall_clock(QueueSettings { lease_ms: 2 * HOUR_MS, ..QueueSettings::default() });
    queue.send_timed(1_000, "by the clock", at(HOUR_MS + 5_000));
    queue.send_timed(
        1_000,
        "in an hour",
        DeliveryOptions { delay_ms: Some(HOUR_MS), ..DeliveryOptions::default() },
    );
    queue.restart();
    assert_eq!(queue.machine.next_due_ms(), Some(HOUR_MS + 1_000));
    queue.set_clock(2_000, HOUR);
    assert_eq!(queue.machine.next_due_ms(), Some(5_000), "the leader ticks again when it is due");
    queue.at(4_999).receive("ann", 9).expect_empty();
    queue.at(5_000).receive("ann", 9).expect(&["by the clock"]);
    queue.at(HOUR_MS + 999).receive("ann", 9).expect_empty();
    queue.at(HOUR_MS + 1_000).receive("ann", 9).expect(&["in an hour"]);
}

#[test]
fn a_clock_that_was_fast_and_is_set_right_lets_messages_wait_for_their_time() {
    let mut queue = Scenario::with_wall_clock(QueueSettings::default());
    queue.set_clock(10 * HOUR_MS, HOUR);
    let terms = DeliveryOptions { ttl_ms: 1_000, ..at(11 * HOUR_MS + 600_000) };
    queue.send_timed(10 * HOUR_MS, "in ten minutes", terms);
    queue.set_clock(10 * HOUR_MS + 1, 0);
    queue.at(11 * HOUR_MS + 599_999).receive("ann", 9).expect_empty();
    assert_eq!(queue.info().expired_total, 0, "its time to live begins when it is offered");
    queue.at(11 * HOUR_MS + 600_000).tick();
    queue.restart();
    queue.at(11 * HOUR_MS + 600_999).receive("ann", 9).expect(&["in ten minutes"]);
}

#[test]
fn a_time_to_live_counts_from_the_time_of_day_or_from_the_step_that_brought_it() {
    let mut queue = Scenario::with_wall_clock(QueueSettings { ttl_ms: 1_000, ..QueueSettings::default() });
    queue.send_timed(0, "due while nobody led", at(5_000));
    queue.send_timed(0, "passed over", at(HOUR_MS));
    queue.at(6_000).receive("ann", 9).expect_empty();
    assert_eq!(queue.info().expired_total, 1);
    queue.set_clock(7_000, 2 * HOUR);
    queue.at(7_999).receive("ann", 9).expect(&["passed over"]);
}

#[test]
fn leases_and_times_to_live_do_not_hear_of_a_clock_that_is_set() {
    let mut queue = Scenario::with_wall_clock(QueueSettings { lease_ms: 1_000, ..QueueSettings::default() });
    queue.send_timed(0, "leased", DeliveryOptions { ttl_ms: 5_000, ..DeliveryOptions::default() });
    queue.at(0).receive("ann", 1).expect(&["leased"]);
    queue.set_clock(500, 10 * HOUR);
    queue.at(999).receive("bob", 1).expect_empty();
    queue.set_clock(999, -10 * HOUR);
    queue.at(1_000).receive("bob", 1).expect(&["leased"]);
}

#[test]
fn what_was_sent_before_entries_named_the_time_of_day_keeps_its_time() {
    let mut queue = Scenario::at_level(0, QueueSettings::default());
    queue.send_timed(0, "old", at(5_000));
    let digest = queue.machine.digest();
    assert_eq!(queue.machine.wall_clock(), Default::default());
    queue.restart();
    assert_eq!(queue.machine.digest(), digest);
    (queue.level, queue.wall_offset_ms) = (LEVEL, Some(0));
    queue.send_timed(1, "new", at(5_001));
    queue.restart();
    queue.at(5_001).receive("ann", 9).expect(&["old", "new"]);
}

#[test]
fn messages_that_wait_are_listed_by_the_time_of_day_whatever_they_wait_for() {
    let mut queue = Scenario::with_wall_clock(QueueSettings::default());
    queue.set_clock(0, 500);
    queue.send_timed(0, "third", at(2_400));
    queue.send_timed(0, "first", DeliveryOptions { delay_ms: Some(1_000), ..DeliveryOptions::default() });
    queue.send_timed(0, "second", at(1_600));
    let (mut after, mut found) = ((0, 0), Vec::new());
    loop {
        let look = PeekQuery { from: 0, group: None, count_max: 1, bytes_max: u64::MAX };
        let page = queue.machine.delayed_page(UID, after, &look).unwrap();
        found.extend(page.messages.into_iter().map(|seen| (seen.sequence, seen.state)));
        let Some(next) = page.next else { break };
        after = next;
    }
    let expected = [
        (2, MessageState::Delayed { until_ms: 1_000 }),
        (3, MessageState::DelayedByWallClock { until_ms: 1_600 }),
        (1, MessageState::DelayedByWallClock { until_ms: 2_400 }),
    ];
    assert_eq!(found, expected);
}

#[test]
fn a_schedule_fires_once_for_all_that_the_clock_was_set_past() {
    let mut queue = Scenario::with_wall_clock(QueueSettings::default());
    queue.put_schedule(1_000);
    assert_eq!(queue.run_hourly(2 * HOUR_MS), 2, "what was missed while nobody led is made up for");
    queue.set_clock(2 * HOUR_MS + 1, 500_000 * HOUR);
    assert_eq!(queue.run_hourly(2 * HOUR_MS + 2), 3);
    assert_eq!(queue.run_hourly(3 * HOUR_MS), 4, "and then by the new clock");
}

#[test]
fn a_schedule_goes_on_at_once_when_the_clock_is_set_back() {
    let mut queue = Scenario::with_wall_clock(QueueSettings::default());
    queue.set_clock(1, 5 * HOUR);
    queue.put_schedule(1_000);
    assert_eq!(queue.run_hourly(HOUR_MS), 1);
    queue.set_clock(HOUR_MS + 1, 0);
    assert_eq!(queue.run_hourly(HOUR_MS + 2), 1);
    assert_eq!(queue.run_hourly(2 * HOUR_MS), 2, "two o'clock comes for the first time by the right clock");
    queue.set_clock(2 * HOUR_MS + 1, -30_000);
    assert_eq!(queue.run_hourly(2 * HOUR_MS + 30_001), 2, "half a minute back is no reason to fire twice");
}

#[test]
fn a_clock_that_was_wrong_for_a_while_repeats_nothing_when_it_is_right_again() {
    let mut queue = Scenario::with_wall_clock(QueueSettings::default());
    queue.put_schedule(1_000);
    assert_eq!(queue.run_hourly(100 * HOUR_MS), 100);
    // As after a start without a battery: the clock begins anew, and is set once there is a network.
    queue.set_clock(100 * HOUR_MS + 1, -100 * HOUR);
    assert_eq!(queue.run_hourly(100 * HOUR_MS + 2), 100);
    queue.set_clock(100 * HOUR_MS + 60_000, 0);
    assert_eq!(queue.run_hourly(100 * HOUR_MS + 60_001), 100);
    assert_eq!(queue.run_hourly(101 * HOUR_MS), 101);
}
