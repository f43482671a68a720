//! Addresses in the forms of IBM MQ, which add a queue manager or properties to a name.

use phalanx_client::AccessAction;
use phalanx_gateway::LogLimit;
use phalanx_gateway::config::split_pairs;
use phalanx_gateway_amqp10_kit::hosts;
use phalanx_gateway_amqp10_kit::mq_address::{MqAddress, QUEUE_MANAGERS_DEFAULT, QueueManagers};
use phalanx_gateway_amqp10_kit::stored_names::{MQ_PRIORITY_ANNOTATION, MQ_TYPE_ANNOTATION};
use phalanx_levels::Feature;

use crate::address::{Address, NodeKind};
use crate::overrides::Overrides;
use crate::{Condition, Error, Scope, nodes, spellings};

/// Queues among which an imported one is looked for. Names in upper case are listed first.
const SEARCHED_QUEUES_MAX: u32 = 256;

/// Reads an address of any form. `action` is what the caller is about to do.
pub(super) async fn read_address<'a>(
    scope: &Scope,
    text: &'a str,
    kind: Option<NodeKind>,
    action: AccessAction,
) -> Result<(Address<'a>, Overrides), Error> {
    static AMBIGUITIES: LogLimit = LogLimit::new();
    let whole = Address::parse(text, kind.unwrap_or(scope.state.settings.default_node));
    let Some(parts) = split(scope, text, whole).filter(|parts| parts.name != whole.name) else {
        return Ok((whole, Overrides::default()));
    };
    let is_existing = Box::pin(has_whole_name(scope, whole, action)).await?;
    let is_of_mq = parts.manager.is_empty()
        || is_local(scope, parts.manager)
        || parts.manager.to_ascii_uppercase().contains("QM");
    let may_be_of_mq = is_of_mq || is_like_manager(parts.manager);
    if may_be_of_mq
        && !is_existing
        && scope.state.features.has(Feature::MqAddresses)
        && (is_of_mq || has_imported_queues(scope).await?)
    {
        require_local(scope, parts.manager)?;
        return Ok((Address { name: parts.name, ..whole }, read_overrides(text, &parts)?));
    }
    if may_be_of_mq && let Some(silent) = AMBIGUITIES.admit() {
        tracing::warn!(
            address = text,
            silent,
            "an address like those of IBM MQ is taken for a name: check that its messages are read"
        );
    }
    Ok((whole, Overrides::default()))
}

/// Programs of earlier releases meet in a queue or a topic that has the whole text as its name, and their
/// rules name a topic string by the whole text.
async fn has_whole_name(scope: &Scope, whole: Address<'_>, action: AccessAction) -> Result<bool, Error> {
    let names = &scope.state.names;
    Ok(match whole.kind {
        NodeKind::Topic => {
            let is_sender = action == AccessAction::Send;
            let action = if is_sender { action } else { AccessAction::Subscribe };
            let plain = MqAddress::local(whole.name).name;
            // The subscribers of a native topic would miss what is sent under the whole text.
            let is_confined = spellings::has_rule_only_for_whole(scope, action, whole.name)
                && !((is_sender || nodes::allows(scope, action, plain))
                    && names.is_native_topic(&scope.namespace, plain).await?);
            is_confined || names.is_native_topic(&scope.namespace, whole.name).await?
        }
        NodeKind::Queue => {
            scope.allows(action, whole.name) && names.resolve(&scope.namespace, whole.name).await?.is_some()
        }
    })
}

/// Programs of earlier releases exchange messages at addresses with any property, so these stay accepted.
fn read_overrides(address: &str, parts: &MqAddress<'_>) -> Result<Overrides, Error> {
    static OMISSIONS: LogLimit = LogLimit::new();
    let (overrides, ignored) = Overrides::parse(parts.properties);
    // No release has matched such a wildcard, and its subscriber would miss messages.
    if parts.name.contains('*')
        && ignored.iter().any(|property| property.to_ascii_lowercase().starts_with("wildcardformat="))
    {
        let reason = "The property 'wildcardFormat' is not supported. Use the wildcards + and #.";
        return Err(Error::new(Condition::NotImplemented, reason));
    }
    if !ignored.is_empty()
        && let Some(silent) = OMISSIONS.admit()
    {
        tracing::warn!(address, ?ignored, silent, "properties of an address have no effect");
    }
    Ok(overrides)
}

/// Elsewhere, `queue://EU/ORDERS` and `jobs@HOST1` are names, as in Artemis.
async fn has_imported_queues(scope: &Scope) -> Result<bool, Error> {
    let (queues, _) = scope.own_client().admin().list_queues_page(SEARCHED_QUEUES_MAX, None).await?;
    Ok(queues.iter().any(|queue| queue.annotations.contains_key(MQ_TYPE_ANNOTATION)))
}

pub(super) async fn default_priority(scope: &Scope, queue: &str) -> Result<u8, Error> {
    let info = scope.own_client().admin().queue_info(queue).await?;
    let digits = info.queue.annotations.get(MQ_PRIORITY_ANNOTATION);
    Ok(digits.and_then(|digits| str::from_utf8(digits).ok()?.parse().ok()).unwrap_or(0))
}

fn split<'a>(scope: &Scope, text: &'a str, whole: Address<'a>) -> Option<MqAddress<'a>> {
    let local = MqAddress::local(whole.name);
    let has_properties = Overrides::knows_any(local.properties);
    if whole.kind == NodeKind::Topic {
        return (has_properties && text.starts_with("topic://")).then_some(local);
    }
    if let Some(parts) = MqAddress::of_queue_uri(text) {
        return (has_properties || !parts.manager.is_empty() || text.starts_with("queue:///"))
            .then_some(parts);
    }
    // Without a scheme, `?` and `@` may be parts of a name, as in `ann@example.org`.
    match local.name.rsplit_once('@') {
        Some((name, manager)) if is_like_manager(manager) || is_local(scope, manager) => {
            Some(MqAddress { manager, name, ..local })
        }
        _ => has_properties.then_some(local),
    }
}

fn is_like_manager(name: &str) -> bool {
    name.starts_with(|c: char| c.is_ascii_uppercase())
        && name.chars().all(|c| matches!(c, 'A'..='Z' | '0'..='9' | '.' | '_'))
}

fn is_local(scope: &Scope, manager: &str) -> bool {
    let offered = scope.state.interfaces.find::<QueueManagers>();
    let managers = offered.as_ref().map_or(QUEUE_MANAGERS_DEFAULT, |offered| offered.0.as_str());
    let listed = split_pairs(managers).find(|(name, _)| *name == manager).map(|(_, namespace)| namespace);
    hosts::namespace_of(&scope.state.settings.hosts, manager).or(listed) == Some(&*scope.namespace)
}

fn require_local(scope: &Scope, manager: &str) -> Result<(), Error> {
    if manager.is_empty() || is_local(scope, manager) {
        return Ok(());
    }
    let reason = format!(
        "There is no channel to the queue manager '{manager}'. If it is this one, add {manager}={} to \
         gateway.amqp10.hosts. If it is part of the queue's name, write queue:///NAME.",
        scope.namespace
    );
    Err(Error::new(Condition::NotFound, reason))
}
