//! The preview of an upgrade, for entities as feature level 9 left them.

use phalanx_gateway::Gateway as _;
use phalanx_gateway::upgrade::LevelStep;
use phalanx_gateway_servicebus::ServiceBusGateway;

use crate::administration::{update, xml};
use crate::support::{Fixture, entry};

async fn preview(fixture: &Fixture, from: u32) -> Vec<String> {
    let notes = ServiceBusGateway::preview_upgrade(fixture.native.clone(), LevelStep { from, to: 10 });
    let notes = notes.await.unwrap();
    notes.iter().map(|note| format!("{}, dormant: {}", note.object, note.is_dormant)).collect()
}

#[tokio::test(start_paused = true)]
async fn the_preview_names_forwarding_entities_and_a_stored_status_until_its_update() {
    let fixture = Fixture::start().await;
    fixture.create("Queue", "off", "").await;
    fixture.create("Queue", "source", &xml("ForwardTo=off")).await;
    let disabled = entry("Queue", &xml("Status=SendDisabled"));
    assert_eq!(update(&fixture, "off", &disabled).await, 200);
    let admin = fixture.native.admin();
    let mut settings = admin.extended().queue_info("off").await.unwrap().queue().settings();
    settings.extra.refuses_forwarded = false;
    admin.extended().update_queue("off", settings, None, None).await.unwrap();
    assert_eq!(preview(&fixture, 9).await, ["queue off, dormant: true", "queue source, dormant: false"]);
    assert_eq!(update(&fixture, "off", &disabled).await, 200);
    assert!(preview(&fixture, 10).await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn the_preview_names_rules_that_fail_without_a_dead_letter_until_their_update() {
    let fixture = Fixture::start().await;
    let rule = "<DefaultRuleDescription><Filter xmlns:i='http://www.w3.org/2001/XMLSchema-instance' \
                i:type='SqlFilter'><SqlExpression>1 / a = 1</SqlExpression></Filter><Name>r</Name>\
                </DefaultRuleDescription>";
    fixture.create("Topic", "t", "").await;
    fixture.create("Subscription", "t/subscriptions/s", rule).await;
    let admin = fixture.native.admin();
    let mut settings = admin.extended().list_subscriptions("t").await.unwrap().remove(0).settings();
    settings.base.filter = settings.filter.replace("use dead_letters; ", "");
    admin.extended().update_subscription("t", "s", settings, None, None).await.unwrap();
    assert_eq!(preview(&fixture, 9).await, ["subscription t/s, dormant: true"]);
    assert_eq!(update(&fixture, "t/subscriptions/s", &entry("Subscription", "")).await, 200);
    assert!(preview(&fixture, 10).await.is_empty());
}
