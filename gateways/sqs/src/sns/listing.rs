//! Paginated lists of topics and subscriptions. A token names the last item of the previous page.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::{Value, json};

use super::errors::invalid;
use super::{TopicAddress, subscription, topic, topic_address};
use crate::call::{Answer, Call};
use crate::wire::errors::TOPIC_NOT_FOUND;
use crate::wire::{ApiError, Input};

/// Items on a page.
const PAGE_ITEMS: usize = 100;

/// Orders the items: the topic, and what orders its subscriptions.
type Position = (String, String);

pub(super) async fn topics(call: &Call, mut input: Input) -> Result<Answer, ApiError> {
    let after = read_token(&mut input)?;
    let topics = topic::all(call).await?.into_iter().filter(|topic| topic.name > after.0);
    let items =
        topics.map(|topic| ((topic.name, String::new()), json!({ "TopicArn": topic.arn.to_string() })));
    Ok(page("Topics", items.take(PAGE_ITEMS + 1).collect()))
}

pub(super) async fn subscriptions(call: &Call, mut input: Input) -> Result<Answer, ApiError> {
    let after = read_token(&mut input)?;
    let mut items = Vec::new();
    for topic in topic::all(call).await?.iter().filter(|topic| topic.name >= after.0) {
        match subscriptions_after(call, topic, &after).await {
            // It was deleted meanwhile.
            Err(error) if error.error == TOPIC_NOT_FOUND => {}
            found => items.extend(found?),
        }
        if items.len() > PAGE_ITEMS {
            break;
        }
    }
    Ok(page("Subscriptions", items))
}

pub(super) async fn subscriptions_by_topic(call: &Call, mut input: Input) -> Result<Answer, ApiError> {
    let topic = topic_address(call, &mut input, "TopicArn").await?;
    Ok(page("Subscriptions", subscriptions_after(call, &topic, &read_token(&mut input)?).await?))
}

async fn subscriptions_after(
    call: &Call,
    topic: &TopicAddress,
    after: &Position,
) -> Result<Vec<(Position, Value)>, ApiError> {
    let mut items = Vec::new();
    for subscription in subscription::all(call, topic).await? {
        let position = (topic.name.clone(), format!("{:020} {}", subscription.created_ms, subscription.id));
        if position > *after {
            let mut summary = subscription.summary(call, topic);
            if subscription.is_pending {
                summary.insert("SubscriptionArn".to_owned(), "PendingConfirmation".to_owned());
            }
            items.push((position, json!(summary)));
        }
    }
    items.sort_by(|one, other| one.0.cmp(&other.0));
    Ok(items)
}

fn page(member: &str, items: Vec<(Position, Value)>) -> Answer {
    let last = (items.len() > PAGE_ITEMS).then(|| &items[PAGE_ITEMS - 1].0);
    let token = last.map(|position| URL_SAFE_NO_PAD.encode(json!(position).to_string()));
    let shown: Vec<Value> = items.into_iter().take(PAGE_ITEMS).map(|(_, item)| item).collect();
    json!({ member: shown, "NextToken": token }).into()
}

fn read_token(input: &mut Input) -> Result<Position, ApiError> {
    let Some(token) = input.text("NextToken")?.filter(|token| !token.is_empty()) else {
        return Ok(Position::default());
    };
    let position = URL_SAFE_NO_PAD.decode(token).ok().and_then(|text| serde_json::from_slice(&text).ok());
    position.ok_or_else(|| invalid("NextToken"))
}
