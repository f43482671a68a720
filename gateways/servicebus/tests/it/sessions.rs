//! A session has one holder, and keeps its order and state from one to the next.

use std::time::Duration;

use bytes::Bytes;
use phalanx_amqp10_wire::{Attach, DeliveryState, Map, Message, Properties, SenderSettleMode, Value};

use crate::management::{fields, numbers, text_of};
use crate::support::{Fixture, RawClient, message, receiver, sender};

pub const WITH_SESSIONS: &str = "<LockDuration>PT5S</LockDuration><RequiresSession>true</RequiresSession>";
const FILTER: &str = "com.microsoft:session-filter";
const LOCK_LOST: &str = "com.microsoft:session-lock-lost";

pub fn session_receiver(address: &str, id: Option<&str>) -> Attach {
    let mut attach = receiver(address);
    attach.source.as_mut().unwrap().filter.push(Value::symbol(FILTER), id);
    attach
}

pub fn session(id: &str) -> Map {
    Map::new().with("session-id", id)
}

pub async fn state_of(client: &mut RawClient, entity: &str, id: &str) -> Option<Bytes> {
    let response = client.manage(entity, "get-session-state", session(id)).await;
    response.body.as_map().unwrap().get("session-state").unwrap().as_binary().cloned()
}

async fn send(client: &mut RawClient, target: &str, messages: &[(&str, &str)]) {
    let link = client.attach(sender(target)).await.unwrap();
    for (id, body) in messages {
        let properties = Some(Properties { group_id: Some(id.to_string()), ..Properties::default() });
        assert_eq!(
            client.send(link, &Message { properties, ..message(body) }).await,
            DeliveryState::Accepted
        );
    }
}

async fn start() -> (Fixture, RawClient) {
    let fixture = Fixture::start().await;
    fixture.create("Queue", "q", WITH_SESSIONS).await;
    let client = fixture.connect().await;
    (fixture, client)
}

#[tokio::test(start_paused = true)]
async fn the_next_holder_goes_on_where_the_last_one_stopped() {
    let (fixture, mut client) = start().await;
    fixture.create("Topic", "t", "").await;
    fixture.create("Subscription", "t/subscriptions/s", WITH_SESSIONS).await;
    for (target, source) in [("q", "q"), ("t", "t/subscriptions/s")] {
        send(&mut client, target, &[("ann", "1"), ("bob", "x"), ("ann", "2"), ("ann", "3")]).await;
        let link = client.attach(session_receiver(source, None)).await.unwrap();
        let mut other = fixture.connect().await;
        let refusal = other.attach(session_receiver(source, Some("ann"))).await.unwrap_err();
        assert_eq!(refusal.condition, "com.microsoft:session-cannot-be-locked");
        assert_eq!(other.manage(source, "get-session-state", session("ann")).await.condition, LOCK_LOST);
        let received = client.drain(link, 9).await;
        assert_eq!(client.settle(&received[1], DeliveryState::Accepted).await, DeliveryState::Accepted);
        let state = Bytes::from(vec![7; 256 * 1024]);
        client.manage(source, "set-session-state", session("ann").with("session-state", state.clone())).await;
        client.detach(link).await;

        let link = other.attach(session_receiver(source, Some("ann"))).await.unwrap();
        let rest = other.drain(link, 9).await;
        assert_eq!(rest.iter().map(|one| text_of(&one.message)).collect::<Vec<_>>(), ["1", "3"]);
        assert_eq!(rest[0].message.header.as_ref().unwrap().delivery_count, 0);
        assert_eq!(state_of(&mut other, source, "ann").await, Some(state));
    }
}

#[tokio::test(start_paused = true)]
async fn a_link_waits_for_the_next_session_until_its_timeout_or_its_end() {
    let (_fixture, mut client) = start().await;
    let mut impatient = session_receiver("q", None);
    impatient.properties.push(Value::symbol("com.microsoft:timeout"), 900.5);
    assert_eq!(client.attach(impatient).await.unwrap_err().condition, "com.microsoft:timeout");
    let gone = client.begin_attach(session_receiver("q", None)).await;
    let waiting = client.begin_attach(session_receiver("q", None)).await;
    tokio::time::sleep(Duration::from_secs(1)).await;
    client.detach(gone).await;
    send(&mut client, "q", &[("", "the empty id is valid")]).await;
    let source = client.attached(waiting).await.unwrap().source.unwrap();
    assert_eq!(source.filter.get(FILTER), Some(&"".into()));
    assert_eq!(client.drain(waiting, 9).await.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_lock_lasts_while_it_is_renewed_and_its_loser_cannot_use_the_next_one() {
    let (_fixture, mut client) = start().await;
    send(&mut client, "q", &[("ann", "1"), ("ann", "2")]).await;
    let former = client.attach(session_receiver("q", Some("ann"))).await.unwrap();
    let received = client.drain(former, 9).await;
    for _ in 0..3 {
        tokio::time::sleep(Duration::from_secs(3)).await;
        assert_eq!(client.manage("q", "renew-session-lock", session("ann")).await.status, 200);
    }
    assert_eq!(client.settle(&received[0], DeliveryState::Accepted).await, DeliveryState::Accepted);
    assert_eq!(client.detached(former).await.unwrap().condition, LOCK_LOST);

    let link = client.attach(session_receiver("q", Some("ann"))).await.unwrap();
    assert_eq!(client.drain(link, 9).await[0].message.header.as_ref().unwrap().delivery_count, 1);
    let operation = Map::new().with("operation", "com.microsoft:set-session-state");
    let properties = operation.with("associated-link-name", format!("link-{former}"));
    assert_eq!(
        client.request("q/$management", properties, session("ann").into(), None).await.condition,
        LOCK_LOST
    );
}

#[tokio::test(start_paused = true)]
async fn receive_and_delete_can_wait_as_long_as_its_lock_but_gets_nothing_after_it() {
    let (_fixture, mut client) = start().await;
    let deleting =
        Attach { snd_settle_mode: SenderSettleMode::Settled, ..session_receiver("q", Some("ann")) };
    let link = client.attach(deleting).await.unwrap();
    tokio::time::sleep(Duration::from_secs(6)).await;
    send(&mut client, "q", &[("ann", "1")]).await;
    assert!(client.drain(link, 1).await.is_empty());
    assert_eq!(client.detached(link).await.unwrap().condition, LOCK_LOST);
}

#[tokio::test(start_paused = true)]
async fn scheduled_messages_hold_nothing_up_and_come_together_when_they_are_due() {
    let (fixture, mut client) = start().await;
    let later = |body| phalanx_client::Message::new(body).group("ann").delay(Duration::from_secs(1));
    fixture.native.send("q", ["2", "3"].map(later)).await.unwrap();
    send(&mut client, "q", &[("ann", "1")]).await;
    let link = client.attach(session_receiver("q", None)).await.unwrap();
    client.flow(link, 3, false).await;
    for body in ["1", "2", "3"] {
        assert_eq!(text_of(&client.receive(link).await.message), body);
    }
}

#[tokio::test(start_paused = true)]
async fn a_deferred_message_goes_only_to_the_holder_of_its_session() {
    let (_fixture, mut client) = start().await;
    send(&mut client, "q", &[("ann", "1")]).await;
    let link = client.attach(session_receiver("q", Some("ann"))).await.unwrap();
    client.attach(session_receiver("q", Some("bob"))).await.unwrap();
    let received = client.drain(link, 1).await;
    client.settle(&received[0], crate::management::deferral()).await;
    for (id, status) in [(None, 400), (Some("eve"), 410), (Some("bob"), 404), (Some("ann"), 200)] {
        let body = numbers(&[1]).with("session-id", id);
        assert_eq!(client.manage("q", "receive-by-sequence-number", body).await.status, status, "{id:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_list_has_each_session_with_messages_or_a_state_once() {
    let (fixture, mut client) = start().await;
    let messages = (0..1_020).map(|id| phalanx_client::Message::new("x").group(id.to_string()));
    fixture.native.send("q", messages).await.unwrap();
    client.attach(session_receiver("q", Some("ann"))).await.unwrap();
    client.manage("q", "set-session-state", session("ann").with("session-state", Bytes::from("x"))).await;
    for (since_ms, count) in [(253_402_300_800_000, 1_021), (0, 1), (1 << 45, 0)] {
        let mut ids = std::collections::BTreeSet::new();
        loop {
            let body = Map::new().with("last-updated-time", Value::Timestamp(since_ms)).with("top", 300);
            let response =
                client.manage("q", "get-message-sessions", body.with("skip", ids.len() as i32)).await;
            let Some(page) = response.body.as_map() else { break };
            for id in page.get("sessions-ids").unwrap().as_list().unwrap() {
                assert!(ids.insert(id.as_str().unwrap().to_owned()));
            }
        }
        assert_eq!(ids.len(), count);
    }
}

#[tokio::test(start_paused = true)]
async fn a_session_is_granted_in_the_form_of_its_filter() {
    let (_fixture, mut client) = start().await;
    send(&mut client, "q", &[("ann", "1")]).await;
    let described = |value: Value| Value::described(0x0013_7000_000C, value);
    for (asked, granted) in [
        (Value::Null, Value::from("ann")),
        (described(Value::Null), described("ann".into())),
        (described("bob".into()), described("bob".into())),
    ] {
        let mut attach = receiver("q");
        attach.source.as_mut().unwrap().filter.push(Value::symbol(FILTER), asked);
        let link = client.begin_attach(attach).await;
        let source = client.attached(link).await.unwrap().source.unwrap();
        assert_eq!(source.filter.get(FILTER), Some(&granted));
        client.detach(link).await;
    }
}

#[tokio::test(start_paused = true)]
async fn the_name_of_a_link_stands_for_its_session_while_it_holds_that() {
    let (_fixture, mut client) = start().await;
    send(&mut client, "q", &[("ann", "1"), ("bob", "x")]).await;
    let link = client.attach(session_receiver("q", Some("ann"))).await.unwrap();
    let properties = Map::new()
        .with("operation", "com.microsoft:peek-message")
        .with("associated-link-name", format!("link-{link}"));
    let body = Value::from(Map::new().with("from-sequence-number", 0).with("message-count", 9));
    let response = client.request("q/$management", properties.clone(), body.clone(), None).await;
    assert_eq!(fields(&response, "message").len(), 1);
    client.detach(link).await;
    assert_eq!(client.request("q/$management", properties, body, None).await.condition, LOCK_LOST);
}
