//! The namespace as a JMS client sees it. The gateway for AMQP 1.0 serves its links.

use std::sync::Arc;

use futures::future::BoxFuture;
use phalanx_amqp10_wire::{Attach, Map, Value};
use phalanx_client::AccessAction;
use phalanx_gateway_amqp10_kit::port::OpenClient;
use phalanx_gateway_amqp10_kit::service_bus_jms::{Answer, BusEntity, BusNamespace};

use super::{Router, links};
use crate::address::{Address, SubQueue, path_of};
use crate::connection::Link;
use crate::entity::{self, Definition, EntityKind};
use crate::jms::JmsEntity;
use crate::{Condition, Error, Scope, Tier};

/// Properties of the connections of Microsoft's library.
const IS_PROVIDER: &str = "com.microsoft:is-client-provider";
const QUEUE_IDLE: &str = "com.microsoft:queue-auto-delete-on-idle-duration-in-seconds";
const TOPIC_IDLE: &str = "com.microsoft:topic-auto-delete-on-idle-duration-in-seconds";
const SUBSCRIBER_IDLE: &str = "com.microsoft:subscriber-auto-delete-on-idle-duration-in-seconds";

pub(super) struct JmsNamespace {
    router: Arc<Router>,
    scope: Scope,
    /// The properties of the client's open frame.
    properties: Map,
}

impl JmsNamespace {
    /// `None`: the client is not Qpid JMS, or will put tokens, so that each link may have another caller.
    pub(super) fn of(router: &Arc<Router>, client: &OpenClient) -> Option<Self> {
        let properties = &client.open.properties;
        let is_jms = properties.get("product").and_then(Value::as_str) == Some("QpidJMS");
        let caller = client.login.clone().filter(|_| is_jms)?;
        Some(Self {
            router: Arc::clone(router),
            scope: router.grants.anonymous.with_caller(caller),
            properties: properties.clone(),
        })
    }

    fn seconds(&self, property: &str) -> Option<u32> {
        self.properties.get(property)?.as_u32().filter(|seconds| *seconds > 0)
    }

    fn may_create(&self, address: &Address) -> bool {
        self.creates_entities()
            && address.sub_queue.is_none()
            && address.entity.subscription.is_none()
            && self.scope.allows(AccessAction::Manage, &address.entity.engine_name())
    }

    async fn create(&self, address: &Address, is_topic: bool) -> Result<(), Error> {
        let kind = if is_topic { EntityKind::Topic } else { EntityKind::Queue };
        let mut definition = Definition::new(kind, address.entity.clone());
        if let Some(idle_s) = self.seconds(if is_topic { TOPIC_IDLE } else { QUEUE_IDLE }) {
            definition.set("AutoDeleteOnIdle", &format!("PT{idle_s}S"))?;
        }
        match Box::pin(entity::create(&self.scope, &definition)).await {
            Err(error) if error.condition != Condition::EntityAlreadyExists => Err(error),
            _ => Ok(()),
        }
    }
}

impl BusNamespace for JmsNamespace {
    fn name(&self) -> &str {
        &self.scope.namespace
    }

    fn creates_entities(&self) -> bool {
        self.scope.state.settings.tier == Tier::Premium
            && self.properties.get(IS_PROVIDER).and_then(Value::as_bool) == Some(true)
    }

    fn subscription_idle_s(&self) -> Option<u32> {
        self.seconds(SUBSCRIBER_IDLE)
    }

    fn exists<'a>(&'a self, address: &'a str) -> Answer<'a, bool> {
        Box::pin(async move {
            let Some(address) = Address::parse(address) else { return Ok(false) };
            Ok(entity::find(&self.scope, &address.entity).await?.is_some())
        })
    }

    fn open<'a>(
        &'a self,
        address: &'a str,
        is_topic: bool,
        action: AccessAction,
    ) -> Answer<'a, Arc<dyn BusEntity>> {
        Box::pin(async move {
            let parsed = Address::parse(address).filter(|parsed| !parsed.is_management);
            let address = parsed.ok_or_else(|| Error::not_found(address))?;
            let entity = match Box::pin(JmsEntity::open(&self.scope, &address, action)).await {
                Err(error) if error.condition == Condition::NotFound && self.may_create(&address) => {
                    self.create(&address, is_topic).await?;
                    Box::pin(JmsEntity::open(&self.scope, &address, action)).await?
                }
                opened => opened?,
            };
            let entity: Arc<dyn BusEntity> = Arc::new(entity);
            Ok(entity)
        })
    }

    fn claims_link(&self, attach: &Attach) -> bool {
        links::address_of(attach).is_some_and(|text| match Address::parse(text) {
            Some(address) => address.is_management || address.sub_queue == Some(SubQueue::TransferDeadLetter),
            None => path_of(text).eq_ignore_ascii_case("$cbs"),
        })
    }

    fn serve_link(&self, link: Link) -> BoxFuture<'static, ()> {
        Box::pin(links::serve(Arc::clone(&self.router), link))
    }
}
