//! The addresses of a JMS client that Service Bus has handed over.

use std::sync::Arc;

use phalanx_amqp10_wire::Source as Terminus;
use phalanx_client::AccessAction;
use phalanx_gateway_amqp10_kit::connection::Link;
use phalanx_gateway_amqp10_kit::names::{TEMPORARY_PREFIX, can_be_native};
use phalanx_gateway_amqp10_kit::service_bus_jms::{BusEntity, BusNamespace};

use super::require_while_attached;
use crate::address::NodeKind;
use crate::selector::{Filters, decline_no_local};
use crate::subscriptions::{self, Request, Subscriber};
use crate::terminus::SourceQueue;
use crate::{Error, Scope};

/// `None`: the address means the same as for any other client.
pub(super) fn namespace_for(scope: &Scope, address: &str) -> Option<Arc<dyn BusNamespace>> {
    scope.connection.service_bus.clone().filter(|_| !address.starts_with(TEMPORARY_PREFIX))
}

pub(super) async fn source(
    scope: &Scope,
    bus: &dyn BusNamespace,
    link: &Link,
    terminus: &mut Terminus,
    filters: Filters,
) -> Result<(Option<Subscriber>, SourceQueue), Error> {
    let is_topic = NodeKind::of_capabilities(&terminus.capabilities) == Some(NodeKind::Topic);
    // A durable subscriber asks for copies too.
    let browses = !is_topic && terminus.distribution_mode.as_deref() == Some("copy");
    let action = if browses { AccessAction::Browse } else { AccessAction::Receive };
    let mut address = terminus.address.clone().unwrap_or_default();
    let link_name = &link.attach().name;
    let request = Request::new(scope, link_name, terminus, None, &address, filters.clone())?;
    if let Some(name) = Box::pin(subscriptions::new_durable_name(scope, link_name, &request)).await? {
        let path = format!("{address}/Subscriptions/{name}");
        if !bus.creates_entities() || bus.exists(&path).await? {
            address = path;
        }
    }
    let entity = bus.open(&address, is_topic, action).await?;
    let name = entity.name().to_owned();
    if entity.is_topic() {
        if !is_topic || !can_be_native(&name) {
            let reason = format!("'{address}' is a topic. Receive from one of its subscriptions.");
            return Err(Error::not_allowed(reason));
        }
        let request = topic_request(scope, bus, link_name, terminus, &*entity, filters).await?;
        let (subscriber, queue) = Box::pin(subscriptions::subscribe(scope, link, request)).await?;
        return Ok((Some(subscriber), SourceQueue { entity: Some(entity), ..queue }));
    }
    require_while_attached(scope, link, action, &name)?;
    decline_no_local(terminus);
    let selector = super::source::selector_for(scope, &filters, Some(name.as_str())).await?;
    Ok((None, SourceQueue { name, selector, browses, entity: Some(entity), ..SourceQueue::default() }))
}

async fn topic_request(
    scope: &Scope,
    bus: &dyn BusNamespace,
    link_name: &str,
    terminus: &Terminus,
    entity: &dyn BusEntity,
    filters: Filters,
) -> Result<Request, Error> {
    let written = terminus.address.as_deref().unwrap_or_default();
    // Another spelling would replace the subscription that this client has made at the general port.
    let meant = scope.state.names.native_topic(&scope.namespace, written).await?;
    let topic = if meant.as_deref() == Some(entity.name()) { written } else { entity.name() };
    let mut wanted = terminus.clone();
    if let Some(idle_s) = bus.subscription_idle_s().filter(|_| terminus.durable > 0) {
        wanted.expiry_policy = "link-detach".into();
        wanted.timeout = idle_s;
    }
    Request::new(scope, link_name, &wanted, None, topic, filters)
}
