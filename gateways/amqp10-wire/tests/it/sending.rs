use bytes::Bytes;
use phalanx_amqp10_wire::*;
use proptest::prelude::*;

use crate::client::{Client, attach, bind, credit};

fn receiving(settings: Settings, flow: Flow) -> (Client, LinkId) {
    let mut client = Client::with(settings);
    let link = client.link(0, Role::Receiver);
    client.say(flow);
    (client, link)
}

fn send(client: &mut Client, link: LinkId, tag: &'static str) -> Result<(), SendError> {
    client.server.send(link, tag.into(), false, "m".into())
}

fn outcome(first: u32, last: u32, state: DeliveryState) -> Disposition {
    Disposition {
        role: Role::Receiver,
        first,
        last: Some(last),
        state: Some(state),
        ..Disposition::default()
    }
}

#[test]
fn credit_counts_the_messages_that_the_client_has_not_seen() {
    let (mut client, link) = receiving(Settings::default(), credit(0, 2));
    let results = ["a", "b", "c"].map(|tag| send(&mut client, link, tag));
    assert_eq!(results, [Ok(()), Ok(()), Err(SendError::NoCredit)]);
    bind!([Event::Flow { credit: 2, .. }] = client.say(Flow { delivery_count: Some(1), ..credit(0, 3) }));
    bind!([Event::Flow { credit: 0, .. }] = client.say(credit(0, 1)));
}

#[test]
fn the_delivery_count_wraps_around() {
    let (mut client, link) = receiving(Settings::default(), Flow { drain: true, ..credit(0, u32::MAX) });
    client.server.drained(link);
    let flow = Flow { delivery_count: Some(u32::MAX), ..credit(0, 3) };
    client.say(flow.clone());
    send(&mut client, link, "a").unwrap();
    bind!([Event::Flow { credit: 2, .. }] = client.say(flow));
}

#[test]
fn the_response_to_a_drain_follows_the_messages_that_wait() {
    let (mut client, link) =
        receiving(Settings::default(), Flow { incoming_window: 0, drain: true, ..credit(0, 5) });
    send(&mut client, link, "a").unwrap();
    client.server.drained(link);
    assert_eq!((client.read(), client.server.credit(link)), (vec![], 0));
    client.say(Flow { incoming_window: 1, ..Flow::default() });
    bind!([Performative::Transfer(_), Performative::Flow(flow)] = client.read());
    assert_eq!((flow.delivery_count, flow.link_credit, flow.drain), (Some(5), Some(0), true));
}

#[test]
fn a_drain_that_was_called_off_takes_no_credit() {
    let (mut client, link) = receiving(Settings::default(), Flow { drain: true, ..credit(0, 5) });
    client.say(credit(0, 5));
    client.server.drained(link);
    assert_eq!((client.read(), client.server.credit(link)), (vec![], 5));
}

#[test]
fn messages_that_end_with_their_link_leave_no_gap_in_the_ids() {
    let (mut client, link) = receiving(Settings::default(), Flow { incoming_window: 0, ..credit(0, 1) });
    send(&mut client, link, "dropped").unwrap();
    client.server.detach(link, None);
    let other = client.link(1, Role::Receiver);
    client.say(credit(1, 1));
    send(&mut client, other, "sent").unwrap();
    bind!([Performative::Transfer(Transfer { delivery_id: Some(0), .. })] = client.read());
    assert_eq!(client.server.waiting_bytes(), 0);
}

#[test]
fn a_range_of_any_width_gives_each_outcome_once() {
    let (mut client, link) = receiving(Settings::default(), credit(0, 3));
    for tag in ["a", "b", "c"] {
        send(&mut client, link, tag).unwrap();
    }
    client.read();
    client.say(outcome(1, 1, DeliveryState::Released));
    let range = outcome(u32::MAX - 5, 2_000_000_000, DeliveryState::Accepted);
    assert_eq!(client.say(Disposition { role: Role::Sender, ..range.clone() }), []);
    bind!([Event::Disposition { .. }, Event::Disposition { tag, delivery, .. }] = client.say(range.clone()));
    assert_eq!((&tag[..], client.say(range)), (&b"c"[..], vec![]));

    client.server.settle(*delivery, DeliveryState::Rejected(None));
    bind!(
        [Performative::Disposition(Disposition { role: Role::Sender, first: 2, state, .. })] = client.read()
    );
    assert_eq!(*state, Some(DeliveryState::Rejected(None)));
}

#[test]
fn an_outcome_in_a_transaction_can_be_followed_by_another() {
    let (mut client, link) = receiving(Settings::default(), credit(0, 1));
    send(&mut client, link, "a").unwrap();
    client.read();
    let state =
        DeliveryState::Transactional { txn_id: "t".into(), outcome: Some(DeliveryState::Accepted.into()) };
    bind!([Event::Disposition { delivery, .. }] = client.say(outcome(0, 0, state.clone())));
    client.server.update(*delivery, state);
    bind!([Performative::Disposition(Disposition { settled: false, state: Some(_), .. })] = client.read());
    let settled = Disposition { settled: true, ..outcome(0, 0, DeliveryState::Released) };
    bind!([Event::Disposition { delivery, .. }] = client.say(settled));
    client.server.settle(*delivery, DeliveryState::Released);
    assert_eq!(client.read(), []);
}

#[test]
fn what_is_kept_for_a_client_is_limited() {
    let settings = Settings { unsettled_count_max: 1, buffered_bytes_max: 1, ..Settings::default() };
    let (mut client, link) = receiving(settings, credit(0, 2));
    assert_eq!(["a", "b"].map(|tag| send(&mut client, link, tag)), [Ok(()), Err(SendError::Full)]);
    client.say(outcome(0, 0, DeliveryState::Accepted));
    send(&mut client, link, "b").unwrap();
    let waiting = ["c", "d"].map(|tag| client.server.send_or_wait(link, tag.into(), true, "m".into()));
    assert_eq!(waiting, [Ok(()), Err(SendError::Full)]);
}

#[test]
fn the_clients_max_message_size_is_kept_unless_it_is_ignored() {
    for (ignores_peer_message_size, expected) in [(false, Err(SendError::TooLarge)), (true, Ok(()))] {
        let mut client = Client::with(Settings { ignores_peer_message_size, ..Settings::default() });
        let (link, answer) =
            client.request(Attach { max_message_size: Some(1), ..attach(0, Role::Receiver) });
        client.server.accept(link, answer);
        assert_eq!(client.server.send_or_wait(link, "t".into(), true, "12".into()), expected);
    }
}

/// What a client has granted to a link, and has got on it.
#[derive(Default)]
struct LinkModel {
    sent: Vec<Bytes>,
    received: Vec<Vec<u8>>,
    credit: u32,
}

/// Each step sends a message on a link, and then sets that link's credit and the session's window.
fn check_flow_control(steps: Vec<(u32, usize, u32, u32)>) {
    let mut client = Client::new();
    let links = [0, 1].map(|handle| client.link(handle, Role::Receiver));
    let mut models = [LinkModel::default(), LinkModel::default()];
    let (mut frame_count, mut delivery_count, mut window) = (0, 0, 1000_u32);
    let opening_up = [(0, 1, 1000, 1000), (1, 1, 1000, 1000)];
    for (handle, size, link_credit, incoming_window) in steps.into_iter().chain(opening_up) {
        for is_flow in [false, true] {
            let model = &mut models[handle as usize];
            if is_flow {
                (model.credit, window) = (link_credit, incoming_window);
                client.say(Flow {
                    next_incoming_id: Some(frame_count),
                    incoming_window,
                    delivery_count: Some(model.received.len() as u32),
                    ..credit(handle, link_credit)
                });
            } else {
                let payload: Bytes = (size..2 * size).map(|number| number as u8).collect();
                model.sent.push(payload.clone());
                client
                    .server
                    .send_or_wait(links[handle as usize], vec![0; 32].into(), false, payload)
                    .unwrap();
            }
            for frame in client.frames() {
                bind!([Some(Performative::Transfer(transfer))] = [frame.performative]);
                let model = &mut models[transfer.handle as usize];
                window = window.checked_sub(1).expect("the window is open");
                frame_count += 1;
                if let Some(id) = transfer.delivery_id {
                    assert_eq!(id, delivery_count);
                    delivery_count += 1;
                    model.credit = model.credit.checked_sub(1).expect("the link has credit");
                    model.received.push(Vec::new());
                }
                model.received.last_mut().unwrap().extend_from_slice(&frame.payload);
            }
        }
    }
    assert!(models.iter().all(|model| model.sent == model.received));
    assert_eq!(client.server.waiting_bytes(), 0);
}

proptest! {
    #[test]
    fn messages_arrive_whole_and_in_order_within_any_credit_and_window(
        steps in proptest::collection::vec((0..2_u32, 0..1500_usize, 0..3_u32, 0..5_u32), 0..30),
    ) {
        check_flow_control(steps);
    }
}

#[test]
fn shedding_settles_the_oldest_deliveries_and_makes_room() {
    let settings = Settings { unsettled_count_max: 4, ..Settings::default() };
    let (mut client, link) = receiving(settings, credit(0, 9));
    assert_eq!(["a", "b", "c", "d", "e"].map(|tag| send(&mut client, link, tag))[4], Err(SendError::Full));
    client.read();
    assert_eq!(client.server.shed_unsettled(), 2);
    bind!([Performative::Disposition(range)] = client.read());
    assert_eq!((range.first, range.last, range.settled), (0, Some(1), true));
    send(&mut client, link, "e").unwrap();
    assert_eq!(client.say(outcome(0, 4, DeliveryState::Accepted)).len(), 3);
}

#[test]
fn only_a_lingering_link_sends_between_a_detach_and_its_response() {
    let (mut client, link) = receiving(Settings::default(), credit(0, 2));
    client.say(Detach::default());
    assert_eq!(send(&mut client, link, "a"), Err(SendError::Detached));
    client.server.linger(link);
    send(&mut client, link, "a").unwrap();
    client.server.answer_detach(link);
    bind!([Performative::Transfer(_), Performative::Detach(_)] = client.read());
}
