//! SQS and SNS resources as objects for operators. An SQS queue is a native queue in every respect, including
//! in exported files.

mod queues;

use std::collections::BTreeMap;
use std::sync::Arc;

use phalanx_client::AccessAction;
use phalanx_gateway::Answer;
use phalanx_gateway::catalog_objects::{Catalog, Entry, Plan, Selection, Viewer};
use phalanx_gateway::objects::{Action, Definition, Kind, Object, ObjectError, Prerequisite, Section, Spec};
use phalanx_gateway::test_message::{self, SEND, TestMessage};
use serde_json::{Value, json};

use crate::call::Call;
use crate::gateway::State;
use crate::queue::{Arn, name};
use crate::sns::{subscription, topic};
use crate::wire::{ApiError, Input, errors};
use crate::{actions, sns};
pub(crate) use queues::is_of_sqs;

pub(crate) const QUEUE: &str = "queue";
pub(crate) const TOPIC: &str = "topic";
pub(crate) const SUBSCRIPTION: &str = "subscription";
/// The relay sends to such a queue, so the engine does not know it as a dead-letter target.
pub(crate) const DEAD_LETTER_QUEUE: &str = phalanx_gateway::inspect::DEAD_LETTER_QUEUE_KIND;
pub(crate) const KINDS: &[Kind] = &[
    Kind::new(QUEUE, "queue", "queues", Section::Queues),
    Kind::new(TOPIC, "SNS topic", "SNS topics", Section::Topics).defined(),
    Kind::new(SUBSCRIPTION, "SNS subscription", "SNS subscriptions", Section::Subscriptions)
        .defined()
        .needing(SUBSCRIPTION_NEEDS),
    Kind::new(DEAD_LETTER_QUEUE, "SNS dead-letter queue", "SNS dead-letter queues", Section::Other),
];

const SUBSCRIPTION_NEEDS: &[Prerequisite] = &[Prerequisite::in_name(&[TOPIC], "/")];

pub(crate) struct SqsCatalog {
    pub(crate) state: Arc<State>,
    /// No client has said how it reaches the gateway, so this is `public_url` or the listener's address.
    pub(crate) base_url: String,
}

impl SqsCatalog {
    fn call(&self, viewer: &Viewer) -> Result<Call, ObjectError> {
        let namespace = viewer.namespace();
        let account = self.state.settings.account(namespace).ok_or_else(|| {
            ObjectError::Invalid(format!("gateway.sqs.accounts has no account for namespace {namespace}"))
        })?;
        Ok(Call {
            state: Arc::clone(&self.state),
            client: viewer.client.clone(),
            caller: viewer.caller.name.clone(),
            peer_address: viewer.caller.address,
            revoked: viewer.caller.revoked.clone(),
            account: account.to_owned(),
            is_account_uncertain: false,
            is_dotnet: false,
            region: self.state.settings.region.clone(),
            signed_region: None,
            base_url: self.base_url.clone(),
            path: None,
            invocation: None,
            trace_header: None,
        })
    }
}

impl Catalog for SqsCatalog {
    fn annotation_prefixes(&self) -> &'static [&'static str] {
        &["sns.", "sqs."]
    }

    fn overlay_count(&self, kind: &str) -> usize {
        (kind == TOPIC).into()
    }

    fn reports_trouble(&self, kind: &str) -> bool {
        matches!(kind, TOPIC | SUBSCRIPTION)
    }

    fn entries<'a>(&'a self, viewer: &'a Viewer, selection: Selection<'a>) -> Answer<'a, Vec<Entry>> {
        Box::pin(async move {
            let Ok(call) = self.call(viewer) else { return Ok(Vec::new()) };
            let mut entries = match selection.kind {
                QUEUE => queues::entries(&call, viewer, selection).await?,
                TOPIC => topic::object::entries(&call, viewer, selection).await?,
                SUBSCRIPTION => subscription::object::entries(&call, viewer, selection).await?,
                _ => subscription::object::dead_letter_queues(&call, viewer, selection).await?,
            };
            if let Some(searched) = searched_arn(&call, selection.search()) {
                let own_form = searched.to_string();
                for entry in entries.iter_mut().filter(|entry| entry.object.aliases.contains(&own_form)) {
                    if !entry.object.aliases.iter().any(|alias| alias == selection.search()) {
                        entry.object.aliases.push(selection.search().to_owned());
                    }
                }
            }
            Ok(entries)
        })
    }

    fn plan<'a>(
        &'a self,
        viewer: &'a Viewer,
        definition: &'a Definition,
        current: Option<&'a Spec>,
    ) -> Answer<'a, Plan<'a>> {
        Box::pin(async move {
            match definition.kind.as_str() {
                TOPIC => topic::object::plan(self.call(viewer)?, viewer, definition, current).await,
                SUBSCRIPTION => {
                    subscription::definition::plan(self.call(viewer)?, viewer, definition, current).await
                }
                _ => Err(ObjectError::Invalid("a file declares a queue of SQS as [[queue]]".to_owned())),
            }
        })
    }

    fn send_action(&self, viewer: &Viewer, object: &Object) -> Result<Action, ObjectError> {
        if !matches!(object.id.kind.as_str(), QUEUE | TOPIC) {
            return Err(ObjectError::no_action(&object.id, SEND));
        }
        viewer.require(AccessAction::Send, object.stored[0].name())?;
        Ok(test_message::action(Some("MessageGroupId"), "Attributes"))
    }

    fn send<'a>(&'a self, viewer: &'a Viewer, object: &'a Object, message: TestMessage) -> Answer<'a, ()> {
        Box::pin(async move {
            let (action, address, body) = match object.id.kind.as_str() {
                QUEUE => ("SendMessage", "QueueUrl", "MessageBody"),
                _ => ("Publish", "TopicArn", "Message"),
            };
            let mut input = json!({ address: object.aliases[0], body: message.body });
            for (name, value) in message.headers {
                input["MessageAttributes"][name] = json!({ "DataType": "String", "StringValue": value });
            }
            if let Some(group) = message.key {
                input["MessageGroupId"] = group.into();
            }
            // Deduplication by content would drop a second test with the same body.
            if name::is_fifo(&object.id.name) {
                input["MessageDeduplicationId"] = viewer.client.random_id().to_string().into();
            }
            run(&self.call(viewer)?, action, input).await
        })
    }

    fn remove<'a>(&'a self, viewer: &'a Viewer, object: &'a Object, is_preview: bool) -> Answer<'a, ()> {
        Box::pin(async move {
            let (action, parameter) = match object.id.kind.as_str() {
                QUEUE => ("DeleteQueue", "QueueUrl"),
                TOPIC => ("DeleteTopic", "TopicArn"),
                SUBSCRIPTION => ("Unsubscribe", "SubscriptionArn"),
                _ => return Err(ObjectError::no_action(&object.id, "delete")),
            };
            let native = object.stored[0].name();
            let managed = native.split_once('/').map_or(native, |(topic, _)| topic);
            let is_own = object.id.kind == SUBSCRIPTION
                && !viewer.allows(AccessAction::Manage, managed)
                && Box::pin(subscription::actions::is_of_caller(&self.call(viewer)?, &object.aliases[0]))
                    .await?;
            if !is_own {
                viewer.require(AccessAction::Manage, managed)?;
            }
            if is_preview {
                return Ok(());
            }
            if object.id.kind == TOPIC {
                return topic::object::remove(&self.call(viewer)?, &object.id.name).await;
            }
            run(&self.call(viewer)?, action, json!({ parameter: object.aliases[0] })).await
        })
    }
}

/// Makes a call as a client would.
pub(crate) fn run<'a>(call: &'a Call, action: &'a str, input: Value) -> Answer<'a, ()> {
    Box::pin(async move {
        let input = Input::new(input)?;
        if sns::NAMES.contains(&action) {
            sns::run(call, action, input).await?;
        } else {
            actions::run(call, action, input).await?;
        }
        Ok(())
    })
}

/// The attributes or tags of a spec. A policy may be written as a table, instead of JSON in a string.
pub(crate) fn texts(spec: &Spec, key: &str) -> Result<BTreeMap<String, String>, ObjectError> {
    let Some(value) = spec.get(key) else { return Ok(BTreeMap::new()) };
    let table = value.as_object().ok_or_else(|| ObjectError::Invalid(format!("{key} must be a table")))?;
    let text = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    Ok(table.iter().map(|(name, value)| (name.clone(), text(value))).collect())
}

/// Leaves out empty tables.
pub(crate) fn spec_of(members: Value) -> Spec {
    let Value::Object(mut spec) = members else { return Spec::new() };
    spec.retain(|_, value| !value.is_null() && value.as_object().is_none_or(|table| !table.is_empty()));
    spec
}

/// What an ARN or a queue's URL means in the call's namespace. Host and region do not matter.
fn searched_arn(call: &Call, search: &str) -> Option<Arn> {
    let arn = search.parse().ok().or_else(|| {
        let (account, queue) = name::read_url(search);
        search.contains("://").then(|| call.arn("sqs", account.unwrap_or(&call.account), queue))
    })?;
    let is_here = call.state.settings.namespace(&arn.account) == Some(call.client.namespace());
    is_here.then(|| call.arn(&arn.service, &call.account, &arn.resource))
}

impl From<ApiError> for ObjectError {
    fn from(ApiError { error, message }: ApiError) -> Self {
        match error {
            errors::QUEUE_DOES_NOT_EXIST | errors::TOPIC_NOT_FOUND => Self::NotFound(message),
            errors::ACCESS_DENIED => Self::Denied(message),
            _ if error.is_retried() => Self::Unavailable(message),
            _ => Self::Invalid(message),
        }
    }
}
