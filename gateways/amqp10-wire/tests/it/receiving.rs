use phalanx_amqp10_wire::limits::INCOMING_WINDOW_FRAMES;
use phalanx_amqp10_wire::*;

use crate::client::{Client, attach, bind, delivery};

fn sending(settings: Settings) -> (Client, LinkId) {
    let mut client = Client::with(settings);
    let link = client.link(0, Role::Sender);
    client.server.add_credit(link, 2);
    client.read();
    (client, link)
}

fn part(handle: u32, id: u32) -> Transfer {
    Transfer { handle, more: true, ..delivery(id) }
}

#[track_caller]
fn assert_rejected_and_credit_returned(client: &mut Client, condition: &str) {
    bind!([Performative::Disposition(range), Performative::Flow(flow)] = client.read());
    bind!([Some(DeliveryState::Rejected(Some(error)))] = [&range.state]);
    assert_eq!((error.condition.as_str(), flow.link_credit), (condition, Some(2)));
}

#[test]
fn frames_are_joined_by_link_and_an_aborted_message_is_dropped() {
    let (mut client, _) = sending(Settings::default());
    client.link(1, Role::Sender);
    client.transfer(Transfer { message_format: Some(7), ..part(0, 0) }, b"one ");
    client.transfer(part(1, 1), b"other");
    assert_eq!(client.transfer(Transfer { aborted: true, ..part(1, 1) }, b""), []);
    let events = client.transfer(Transfer { settled: Some(true), ..Transfer::default() }, b"two");
    bind!([Event::Transfer { payload, message_format: 7, settled: true, .. }] = events);
    assert_eq!((&payload[..], client.server.buffered_bytes()), (&b"one two"[..], 0));
}

#[test]
fn a_message_that_is_too_large_is_skipped_and_its_link_goes_on() {
    let (mut client, _) = sending(Settings { message_bytes_max: 10, ..Settings::default() });
    for _ in 0..5 {
        client.transfer(part(0, 0), &[0; 6]);
        assert!(client.server.buffered_bytes() <= 10);
    }
    assert_eq!(client.transfer(delivery(0), b""), []);
    assert_rejected_and_credit_returned(&mut client, condition::MESSAGE_SIZE_EXCEEDED);
    bind!([Event::Transfer { .. }] = client.transfer(delivery(1), &[0; 10]));
}

#[test]
fn a_settled_message_is_never_dropped_in_silence() {
    let settings = Settings { message_bytes_max: 1, ..Settings::default() };
    let settled = Transfer { settled: Some(true), ..delivery(0) };
    bind!(
        [Event::Detached { error: Some(_), .. }] =
            sending(settings.clone()).0.transfer(settled.clone(), b"12")
    );
    let state = Some(DeliveryState::Transactional { txn_id: "t".into(), outcome: None });
    bind!([Event::Closed { .. }] = sending(settings).0.transfer(Transfer { state, ..settled }, b"12"));
}

#[test]
fn unfinished_messages_of_all_links_share_one_limit() {
    let (mut client, _) = sending(Settings { buffered_bytes_max: 100, ..Settings::default() });
    let other = client.link(1, Role::Sender);
    client.transfer(part(1, 0), &[0; 60]);
    client.transfer(part(0, 1), &[0; 60]);
    assert_eq!(client.server.buffered_bytes(), 60);
    // Room that comes later must not let the message through without its first part.
    client.server.detach(other, None);
    client.read();
    assert_eq!(client.transfer(delivery(1), b"end"), []);
    assert_rejected_and_credit_returned(&mut client, condition::RESOURCE_LIMIT_EXCEEDED);
}

#[test]
fn a_sender_that_ignores_credit_loses_its_link() {
    let (mut client, _) = sending(Settings { credit_overdraft_max: 1, ..Settings::default() });
    for id in 0..3 {
        bind!([Event::Transfer { .. }] = client.transfer(delivery(id), b"m"));
    }
    bind!([Event::Detached { error: Some(error), .. }] = client.transfer(delivery(3), b"m"));
    assert_eq!(error.condition, condition::TRANSFER_LIMIT_EXCEEDED);
}

#[test]
fn empty_messages_before_the_response_are_bounded_too() {
    let mut client = Client::with(Settings { buffered_bytes_max: 1000, ..Settings::default() });
    client.request(attach(0, Role::Sender));
    let events: Vec<_> = (0..20).flat_map(|id| client.transfer(delivery(id), b"")).collect();
    bind!([Event::Detached { .. }] = events);
    assert_eq!(client.server.buffered_bytes(), 0);
}

#[test]
fn only_neighbours_with_the_same_outcome_share_a_disposition() {
    use DeliveryState::{Accepted, Released};
    let (mut client, _) = sending(Settings::default());
    for (id, state) in [(u32::MAX, Accepted), (0, Accepted), (1, Accepted), (2, Released), (4, Released)] {
        bind!([Event::Transfer { delivery, .. }] = client.transfer(delivery(id), b"m"));
        client.server.settle(*delivery, state);
    }
    let ranges =
        [(u32::MAX, None, Accepted), (0, Some(1), Accepted), (2, None, Released), (4, None, Released)];
    let settled = Disposition { role: Role::Receiver, settled: true, ..Disposition::default() };
    let expected =
        ranges.map(|(first, last, state)| Disposition { first, last, state: Some(state), ..settled });
    assert_eq!(client.read(), expected.map(Performative::from));
}

#[test]
fn the_session_window_is_renewed_when_half_is_used() {
    let (mut client, _) = sending(Settings::default());
    for _ in 0..INCOMING_WINDOW_FRAMES / 2 {
        client.transfer(part(0, 0), b"");
    }
    bind!([Performative::Flow(flow)] = client.read());
    assert_eq!(flow.next_incoming_id, Some(INCOMING_WINDOW_FRAMES / 2));
}
