//! Recurring schedules: each firing sends one message, whichever leader planned it.

use phalanx_state_machine::command::{
    CommandKind, DropSchedule, PauseSchedule, PlanSchedule, PutSchedule, QueueSettings,
};
use phalanx_state_machine::reply::{Rejection, Reply};

use super::scenario::{Scenario, UID, message};

impl Scenario {
    fn schedule(&mut self, now_ms: u64, body: &str) -> Reply {
        let (cron, time_zone) = ("* * * * *".into(), "UTC".into());
        let put = PutSchedule { uid: UID, name: "s".into(), cron, time_zone, message: message(body) };
        self.at(now_ms).apply(CommandKind::PutSchedule(put))
    }

    /// Plans the next firing as a leader does. Returns whether there was one to plan.
    fn plan(&mut self, now_ms: u64, every_ms: u64) -> bool {
        let Some((uid, row)) = self.machine.next_unplanned() else { return false };
        let (after_ms, next_ms) = (row.after_ms, (row.after_ms / every_ms + 1) * every_ms);
        let plan = PlanSchedule { uid, name: row.name, after_ms, next_ms };
        self.at(now_ms).apply(CommandKind::PlanSchedule(plan.clone()));
        // The command comes twice, as from a leader that lost its term.
        self.at(now_ms).apply(CommandKind::PlanSchedule(plan));
        true
    }

    fn pause(&mut self, now_ms: u64, paused: bool) {
        let pause = PauseSchedule { uid: UID, name: "s".into(), paused };
        assert_eq!(self.at(now_ms).apply(CommandKind::PauseSchedule(pause)), Reply::Done);
    }
}

#[test]
fn each_firing_sends_one_message_through_restarts_and_plans_that_come_twice() {
    let mut queue = Scenario::new();
    assert_eq!(queue.schedule(1_000, "tick"), Reply::Done);
    assert_eq!(queue.info().sent_total, 0);
    for minute in 1..=5 {
        assert!(queue.plan(minute * 60_000 - 1, 60_000));
        queue.restart();
        assert_eq!(queue.machine.next_due_ms(), Some(minute * 60_000));
        queue.at(minute * 60_000 - 1).tick();
        assert_eq!(queue.info().sent_total, minute - 1);
        queue.at(minute * 60_000 + 3).tick();
        queue.at(minute * 60_000 + 4).tick();
        assert_eq!(queue.info().sent_total, minute);
        queue.restart();
    }
    queue.at(400_000).receive("ann", 9).expect(&["tick"; 5]);
}

#[test]
fn missed_firings_are_made_up_for_and_those_of_a_pause_are_not() {
    let mut queue = Scenario::new();
    queue.schedule(0, "tick");
    while queue.plan(185_000, 60_000) {
        queue.at(185_000).tick();
    }
    assert_eq!(queue.info().sent_total, 3);
    queue.pause(200_000, true);
    assert!(!queue.machine.has_leader_tasks());
    queue.at(900_000).tick();
    queue.pause(900_001, false);
    while queue.plan(900_002, 60_000) {
        queue.at(900_002).tick();
    }
    assert_eq!(queue.info().sent_total, 3);
    assert_eq!(queue.machine.next_due_ms(), Some(960_000));
}

#[test]
fn a_full_queue_skips_a_firing_and_a_schedule_that_is_asked_for_again_stays_as_it_is() {
    let mut queue = Scenario::with(QueueSettings { length_max: 1, ..QueueSettings::default() });
    queue.schedule(0, "tick");
    while queue.plan(125_000, 60_000) {
        queue.at(125_000).tick();
    }
    queue.schedule(130_000, "tick");
    let row = queue.machine.schedules(UID).unwrap().remove(0);
    assert_eq!((row.fired_total, row.skipped_total, row.next_ms), (1, 1, 180_000));
    queue.schedule(130_000, "tock");
    assert!(queue.machine.has_leader_tasks(), "it is another one now");
    let drop = DropSchedule { uid: UID, name: "s".into() };
    assert_eq!(queue.at(131_000).apply(CommandKind::DropSchedule(drop.clone())), Reply::Done);
    let again = queue.at(131_000).apply(CommandKind::DropSchedule(drop));
    assert!(matches!(again, Reply::Rejected(Rejection::Invalid(text)) if text.contains("\"s\"")));
    queue.restart();
    assert!(queue.machine.schedules(UID).unwrap().is_empty());
}
