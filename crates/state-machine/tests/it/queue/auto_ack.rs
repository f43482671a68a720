//! At most once: messages of a consumer with `auto_ack` are not delivered again.

use phalanx_state_machine::command::{Attach, CommandKind, Receive, SettleAction, TokenRange};
use phalanx_state_machine::ids::Token;
use phalanx_state_machine::reply::{Reply, SettleResult};

use super::scenario::{Received, Scenario, UID, id};

impl Scenario {
    fn attach_auto_ack(
        &mut self,
        now_ms: u64,
        incarnation: u64,
        in_flight: &[Token],
    ) -> (Vec<Token>, Received) {
        let held = in_flight.iter().map(|token| TokenRange { first: *token, last: *token }).collect();
        self.at(now_ms).attach_as(Attach {
            consumer: id("ann"),
            incarnation,
            window_messages: 2,
            window_bytes: 1 << 20,
            in_flight: held,
            auto_ack: true,
            ..Attach::default()
        })
    }

    fn receive_auto_ack(&mut self, now_ms: u64) -> Received {
        let (consumer, request) = (id("bob"), id("request"));
        let receive =
            Receive { uid: UID, consumer, request, messages_max: 2, auto_ack: true, ..Receive::default() };
        match self.at(now_ms).apply(CommandKind::Receive(receive)) {
            Reply::Received { deliveries, .. } => Received(deliveries),
            other => panic!("a receive was answered {other:?}"),
        }
    }
}

#[test]
fn a_lost_consumer_takes_its_messages_with_it() {
    let mut queue = Scenario::new();
    queue.at(0).send(&["a:a1", "a:a2", "a:a3"]);
    queue.attach_auto_ack(1, 1, &[]).1.expect(&["a1", "a2"]);
    queue.restart();
    queue.at(2).detach("ann", 1, false);
    queue.at(20_000).tick();
    assert_eq!(queue.info().acked_total, 2);
    queue.at(20_001).receive("bob", 9).expect(&["a3"]);
}

#[test]
fn an_acknowledgement_makes_room_and_only_its_holder_gives_a_message_back() {
    let mut queue = Scenario::new();
    queue.at(0).send(&["m1", "m2", "m3"]);
    let held = queue.attach_auto_ack(1, 1, &[]).1.expect(&["m1", "m2"]);
    assert_eq!(queue.at(2).ack("ann", &held[..1]), [SettleResult::Acked]);
    queue.delivered("ann").expect(&["m3"]);
    assert_eq!(queue.at(3).settle("ann", SettleAction::Release, &held[1..]), [SettleResult::Nacked]);
    assert_eq!(queue.delivered("ann").only("m2").attempt, 1);
}

#[test]
fn a_stream_that_begins_again_gets_nothing_twice() {
    let mut queue = Scenario::new();
    queue.at(0).send(&["m1", "m2", "m3"]);
    let held = queue.attach_auto_ack(1, 1, &[]).1.expect(&["m1", "m2"]);
    // It has the second message. Whether it had the first before the stream broke is not known.
    let (lost, came) = queue.attach_auto_ack(2, 2, &held[1..]);
    assert!(lost.is_empty());
    came.expect(&["m3"]);
    assert_eq!(queue.at(3).ack("ann", &held[1..]), [SettleResult::Acked]);
}

#[test]
fn a_call_whose_answer_was_lost_gets_it_again_and_no_other_call_does() {
    let mut queue = Scenario::new();
    queue.at(0).send(&["m1", "m2"]);
    queue.receive_auto_ack(1).expect(&["m1", "m2"]);
    queue.receive_auto_ack(2).expect(&["m1", "m2"]);
    queue.at(40_000).tick();
    queue.receive_auto_ack(40_001).expect_empty();
    queue.at(40_002).receive("ann", 9).expect_empty();
}
