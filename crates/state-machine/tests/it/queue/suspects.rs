//! Suspects: which deliveries count when a consumer is lost, and how its messages are delivered next.

use phalanx_state_machine::command::{Attach, QueueSettings, SettleAction};
use phalanx_state_machine::ids::Token;
use phalanx_state_machine::limits::TRIAL_MS;
use phalanx_state_machine::machine::{MessageState, PeekQuery, PeekedMessage};
use phalanx_state_machine::reply::ReturnReason;

use super::scenario::{Scenario, id};

const RESUME_MS: u64 = 100;

fn settings(max_deliveries: u32) -> QueueSettings {
    QueueSettings { max_deliveries, resume_ms: RESUME_MS, ..QueueSettings::default() }
}

impl Scenario {
    /// Runs a worker of that name until it meets `poison`, which kills it, and its leases are given up.
    /// Returns the messages that it acknowledged, and when it was over.
    fn work_until_death(&mut self, from_ms: u64, who: &str, poison: &str) -> (Vec<String>, u64) {
        let (mut now_ms, mut done) = (from_ms, Vec::new());
        let mut waiting = self.at(now_ms).attach(who, 1, 256).0;
        while !waiting.is_empty() {
            let next = waiting.remove(0);
            let body = super::scenario::body(&next);
            if body == poison {
                self.at(now_ms).detach(who, 1, false);
                self.at(now_ms + RESUME_MS).tick();
                return (done, now_ms + RESUME_MS);
            }
            now_ms += 1;
            self.at(now_ms).ack(who, &[next.token]);
            done.push(body);
            waiting.extend(self.delivered(who).0);
        }
        self.at(now_ms).detach(who, 1, true);
        (done, now_ms)
    }

    fn seen(&self) -> Vec<PeekedMessage> {
        let at = PeekQuery { from: 0, group: None, count_max: 999, bytes_max: u64::MAX };
        self.machine.peek(super::scenario::UID, &at).unwrap().messages
    }

    fn parked_count(&self) -> u64 {
        self.info().parked_count
    }
}

#[test]
fn a_message_that_kills_its_workers_is_parked_after_as_many_deaths_as_deliveries_are_allowed_and_alone() {
    for (max_deliveries, deaths) in [(1, 2), (2, 2), (3, 3), (5, 5)] {
        let mut queue = Scenario::with(settings(max_deliveries));
        let good: Vec<String> = (0..9).map(|number| format!("good {number}")).collect();
        let mut all = vec!["poison"];
        all.extend(good.iter().map(String::as_str));
        queue.at(0).send(&all);
        let mut now_ms = 0;
        for death in 1..=deaths {
            assert_eq!(queue.parked_count(), 0, "{max_deliveries} deliveries, before death {death}");
            let (done, later_ms) = queue.work_until_death(now_ms, &format!("worker {death}"), "poison");
            assert!(done.is_empty(), "poison comes first");
            queue.restart();
            now_ms = later_ms;
        }
        let parked: Vec<u32> = queue
            .seen()
            .iter()
            .filter(|one| one.state == MessageState::Parked)
            .map(|one| one.attempts)
            .collect();
        assert_eq!(parked, [deaths], "{max_deliveries} deliveries: all deaths are counted in the end");
        let (done, _) = queue.work_until_death(now_ms, "last", "poison");
        assert_eq!(done, good, "nothing else was touched");
    }
}

#[test]
fn a_message_that_kills_its_workers_is_found_wherever_it_stands_and_costs_no_other() {
    for place in [1, 2, 7, 60, 199] {
        let mut queue = Scenario::with(settings(3));
        let bodies: Vec<String> = (0..200)
            .map(|number| if number == place { "poison".into() } else { format!("m{number}") })
            .collect();
        queue.at(0).send(&bodies.iter().map(String::as_str).collect::<Vec<_>>());
        let (mut now_ms, mut done) = (0, Vec::new());
        for worker in 0..3 {
            let (more, later_ms) = queue.work_until_death(now_ms, &format!("worker {worker}"), "poison");
            done.extend(more);
            now_ms = later_ms;
        }
        assert_eq!(queue.parked_count(), 1, "at place {place}, after three deaths");
        done.extend(queue.work_until_death(now_ms, "last", "poison").0);
        let expected: Vec<String> = bodies.into_iter().filter(|body| body != "poison").collect();
        assert_eq!(done, expected, "in order, each once");
    }
}

#[test]
fn what_waited_in_the_window_of_a_lost_consumer_has_had_no_attempt() {
    let mut queue = Scenario::with(settings(3));
    queue.at(0).send(&["m1", "m2", "m3"]);
    queue.at(0).attach("ann", 1, 8).expect(&["m1", "m2", "m3"]);
    queue.at(1).detach("ann", 1, false);
    queue.at(1 + RESUME_MS).tick();
    let seen: Vec<_> = queue.seen().iter().map(|one| (one.attempts, one.return_reason)).collect();
    assert_eq!(seen, [(0, Some(ReturnReason::ConsumerLost)); 3]);
    let again = queue.at(200).receive("bob", 1).only("m1");
    assert_eq!(again.attempt, 2, "its holder is told that it may not be the first");
}

#[test]
fn a_lost_consumer_that_had_one_message_had_begun_it() {
    let mut queue = Scenario::with(settings(3));
    queue.at(0).send(&["m1", "m2"]);
    let tokens = queue.at(0).attach("ann", 1, 8).expect(&["m1", "m2"]);
    queue.at(1).ack("ann", &tokens[..1]);
    queue.at(1).detach("ann", 1, false);
    queue.at(1 + RESUME_MS).tick();
    assert_eq!(queue.seen()[0].attempts, 1);
}

/// A queue whose worker was killed with 100 messages in its window.
fn with_lost_worker() -> (Scenario, u64) {
    let mut queue = Scenario::with(settings(3));
    let bodies: Vec<String> = (0..120).map(|number| format!("m{number}")).collect();
    queue.at(0).send(&bodies.iter().map(String::as_str).collect::<Vec<_>>());
    queue.at(0).attach("ann", 1, 100);
    queue.at(0).detach("ann", 1, false);
    queue.at(RESUME_MS).tick();
    (queue, RESUME_MS)
}

#[test]
fn the_next_consumer_gets_one_suspect_and_nothing_behind_it_then_more_with_each_that_it_settles() {
    let (mut queue, now_ms) = with_lost_worker();
    let mut in_flight: Vec<Token> = queue.at(now_ms).attach("bob", 1, 64).expect(&["m0"]);
    let mut most = Vec::new();
    for _ in 0..5 {
        // One round: the worker settles everything that it has in flight.
        for token in std::mem::take(&mut in_flight) {
            queue.at(now_ms).ack("bob", &[token]);
            in_flight.extend(queue.delivered("bob").0.iter().map(|delivery| delivery.token));
        }
        most.push(in_flight.len());
        queue.restart();
    }
    assert_eq!(most, [2, 4, 8, 16, 32]);
}

#[test]
fn work_that_takes_long_holds_the_queue_up_for_seconds_only() {
    let (mut queue, mut now_ms) = with_lost_worker();
    let mut in_flight = queue.at(now_ms).attach("bob", 1, 64).0.len();
    let mut most = vec![in_flight];
    for _ in 0..6 {
        now_ms += TRIAL_MS[1];
        assert_eq!(queue.machine.next_due_ms(), Some(now_ms));
        queue.at(now_ms).tick();
        in_flight += queue.delivered("bob").0.len();
        most.push(in_flight);
    }
    assert_eq!(most, [1, 2, 4, 8, 16, 32, 64]);
}

#[test]
fn a_message_that_kills_after_a_while_is_tried_for_longer_each_time_until_it_is_alone() {
    let mut queue = Scenario::with(settings(3));
    let bodies: Vec<String> = (0..9).map(|number| format!("m{number}")).collect();
    queue.at(0).send(&bodies.iter().map(String::as_str).collect::<Vec<_>>());
    let (mut now_ms, mut lost_with) = (0, Vec::new());
    for worker in 0..3 {
        let who = format!("worker {worker}");
        let mut in_flight = queue.at(now_ms).attach(&who, 1, 256).0.len();
        for _ in 0..20 {
            now_ms += 1_000;
            queue.at(now_ms).tick();
            in_flight += queue.delivered(&who).0.len();
        }
        lost_with.push(in_flight);
        queue.at(now_ms).detach(&who, 1, false);
        now_ms += RESUME_MS;
        queue.at(now_ms).tick();
    }
    assert_eq!(lost_with, [9, 9, 1], "it kills after 20 s");
    let seen: Vec<_> = queue.seen().iter().map(|one| one.state == MessageState::Parked).collect();
    assert_eq!(seen, [true, false, false, false, false, false, false, false, false]);
}

#[test]
fn a_consumer_that_is_busy_gets_a_suspect_and_nothing_behind_it() {
    let mut queue = Scenario::with(settings(3));
    queue.at(0).send(&["m1", "m2"]);
    queue.at(0).attach("ann", 1, 2).expect(&["m1", "m2"]);
    queue.at(0).send(&["m3", "m4"]);
    let busy = queue.at(0).attach("bob", 1, 2).expect(&["m3", "m4"]);
    queue.at(1).detach("ann", 1, false);
    queue.at(1 + RESUME_MS).tick();
    queue.at(200).ack("bob", &busy[..1]);
    let suspect = queue.delivered("bob").expect(&["m1"]);
    queue.at(201).ack("bob", &busy[1..]);
    queue.delivered("bob").expect_empty();
    queue.at(202).ack("bob", &suspect);
    queue.delivered("bob").expect(&["m2"]);
}

#[test]
fn each_consumer_gets_a_suspect_of_its_own() {
    let (mut queue, now_ms) = with_lost_worker();
    let mut tokens = queue.at(now_ms).attach("bob", 1, 64).expect(&["m0"]);
    tokens.extend(queue.at(now_ms).attach("cid", 1, 64).expect(&["m1"]));
    queue.at(now_ms).attach("dan", 1, 64).expect(&["m2"]);
    queue.at(now_ms).detach("cid", 1, true);
    queue.delivered("bob").expect_empty();
    queue.at(now_ms).ack("bob", &tokens[..1]);
    queue.delivered("bob").expect(&["m1", "m3"]); // what was given back is next
}

#[test]
fn leases_that_run_out_together_count_for_none_and_the_next_receive_gets_one() {
    let mut queue = Scenario::with(QueueSettings { lease_ms: 50, ..settings(2) });
    queue.at(0).send(&["m1", "m2", "m3"]);
    queue.at(0).receive("ann", 9).expect(&["m1", "m2", "m3"]);
    queue.at(50).tick();
    assert_eq!(queue.seen().iter().map(|one| one.attempts).collect::<Vec<_>>(), [0, 0, 0]);
    queue.at(50).receive("ann", 9).expect(&["m1"]);
    queue.at(51).receive("ann", 9).expect_empty();
    queue.at(100).tick();
    assert_eq!(queue.parked_count(), 1, "it ran out alone, and has had both its attempts");
    let tokens = queue.at(100).receive("ann", 9).expect(&["m2"]);
    queue.at(101).ack("ann", &tokens);
    queue.at(101).receive("ann", 9).expect(&["m3"]);
}

#[test]
fn a_thread_that_hangs_keeps_the_others_of_its_consumer_waiting_for_a_second_at_most() {
    let mut queue = Scenario::with(QueueSettings { lease_ms: 5_000, ..settings(9) });
    queue.at(0).send(&["hangs", "m2", "m3", "m4"]);
    queue.at(0).receive("pool", 1).expect(&["hangs"]);
    queue.at(1).receive("pool", 1).expect(&["m2"]);
    queue.at(5_000).receive("pool", 1).expect(&["hangs"]);
    queue.at(5_500).receive("pool", 1).expect_empty();
    queue.at(5_000 + TRIAL_MS[1]).receive("pool", 1).expect(&["m2"]);
}

#[test]
fn nothing_is_delivered_for_ever_without_being_counted() {
    // Two threads of one consumer both hang, so neither message is ever lost alone.
    let mut queue = Scenario::with(QueueSettings { lease_ms: 3_000, ..settings(4) });
    queue.at(0).send(&["m1", "m2"]);
    let mut rounds = 0;
    while queue.parked_count() == 0 {
        let now_ms = 5_000 * rounds;
        queue.at(now_ms).receive("pool", 1).expect(&["m1"]);
        queue.at(now_ms + TRIAL_MS[1]).receive("pool", 1).expect(&["m2"]);
        queue.at(now_ms + 4_500).tick();
        rounds += 1;
    }
    assert_eq!((rounds, queue.parked_count()), (7, 2), "4 deliveries count, and 3 before them do not");
}

#[test]
fn a_group_waits_for_its_suspect_and_the_later_ones_are_none() {
    let mut queue = Scenario::with(settings(2));
    queue.at(0).send(&["a:a1", "a:a2", "b:b1"]);
    queue.at(0).attach("ann", 1, 8).expect(&["a1", "a2", "b1"]);
    queue.at(0).detach("ann", 1, false);
    queue.at(RESUME_MS).tick();
    queue.restart();
    queue.at(100).attach("bob", 1, 8).expect(&["a1"]);
    queue.at(101).detach("bob", 1, false);
    queue.at(101 + RESUME_MS).tick();
    assert_eq!(queue.parked_count(), 1);
    // a2 was never the message that its consumer had begun, so it is delivered together with others.
    queue.at(300).attach("cid", 1, 8).expect(&["a2", "b1"]);
}

#[test]
fn one_active_consumer_tries_suspects_out_as_any_other_does() {
    let mut queue = Scenario::with(QueueSettings { single_active: true, ..settings(2) });
    queue.at(0).send(&["m1", "m2", "m3"]);
    queue.at(0).attach("ann", 1, 8).expect(&["m1", "m2", "m3"]);
    queue.at(0).attach("bob", 1, 8).expect_empty();
    queue.at(0).detach("ann", 1, false);
    queue.at(RESUME_MS).tick();
    let tokens = queue.delivered("bob").expect(&["m1"]);
    queue.at(RESUME_MS).ack("bob", &tokens);
    queue.delivered("bob").expect(&["m2", "m3"]);
}

#[test]
fn what_may_be_delivered_only_once_is_no_suspect() {
    let mut queue = Scenario::with(settings(2));
    queue.at(0).send(&["m1", "m2"]);
    let attach = Attach {
        consumer: id("ann"),
        incarnation: 1,
        window_messages: 8,
        window_bytes: 1 << 20,
        auto_ack: true,
        ..Attach::default()
    };
    queue.at(0).attach_as(attach);
    queue.at(0).detach("ann", 1, false);
    queue.at(RESUME_MS).tick();
    assert!(queue.seen().is_empty());
}

#[test]
fn whoever_gives_a_suspect_back_says_nothing_of_it_and_whoever_settles_it_clears_it() {
    for (action, next) in [(SettleAction::Release, vec!["m1"]), (SettleAction::Nack, vec!["m1", "m2"])] {
        let mut queue = Scenario::with(settings(9));
        queue.at(0).send(&["m1", "m2"]);
        queue.at(0).receive("ann", 9).expect(&["m1", "m2"]);
        let tokens = queue.at(30_000).receive("bob", 9).expect(&["m1"]);
        queue.at(30_000).settle("bob", action, &tokens);
        queue.at(30_000).receive("cid", 9).expect(&next);
    }
}

#[test]
fn a_purge_ends_what_is_on_trial() {
    let (mut queue, now_ms) = with_lost_worker();
    queue.at(now_ms).attach("bob", 1, 64).expect(&["m0"]);
    queue.at(now_ms).apply(phalanx_state_machine::command::CommandKind::Purge(
        phalanx_state_machine::command::Purge::all(super::scenario::UID),
    ));
    queue.at(now_ms).send(&["n1", "n2"]);
    queue.delivered("bob").expect(&["n1", "n2"]);
    queue.restart();
}

#[test]
fn until_all_nodes_know_the_rule_every_delivery_counts_and_windows_are_filled() {
    let mut queue = Scenario::at_level(0, settings(2));
    queue.at(0).send(&["m1", "m2", "m3"]);
    queue.at(0).attach("ann", 1, 8).expect(&["m1", "m2", "m3"]);
    queue.at(0).detach("ann", 1, false);
    queue.at(RESUME_MS).tick();
    assert_eq!(queue.seen().iter().map(|one| one.attempts).collect::<Vec<_>>(), [1, 1, 1]);
    queue.at(RESUME_MS).attach("bob", 1, 8).expect(&["m1", "m2", "m3"]);
    queue.at(RESUME_MS).detach("bob", 1, false);
    queue.at(2 * RESUME_MS).tick();
    assert_eq!(queue.parked_count(), 3);
}

#[test]
fn where_all_deliveries_count_messages_that_expire_together_return_together_and_no_more_often() {
    let mut queue =
        Scenario::with(QueueSettings { count_all_deliveries: true, lease_ms: 100, ..settings(2) });
    queue.at(0).send(&["m1", "m2", "m3"]);
    queue.at(0).receive("ann", 9).expect(&["m1", "m2", "m3"]);
    queue.at(100).receive("bob", 9).expect(&["m1", "m2", "m3"]);
    queue.at(200).receive("cid", 9).expect_empty();
    assert_eq!(queue.info().parked_count, 3);
}
