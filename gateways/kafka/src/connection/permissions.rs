//! Whether a caller may do one of Kafka's [operations](crate::acl::operations) of administration.
//!
//! `manage` on the resource allows it, and so does a rule about the operation. A denial of either wins.

use std::sync::Arc;

use phalanx_client::AccessAction::{Manage, Observe};
use phalanx_client::{AccessAction, AccessQuestion};
use phalanx_gateway::Resource;

use super::Session;
use crate::acl::GROUP_PREFIX;
use crate::acl::operations::{ALTER_TOPIC, CLUSTER, CLUSTER_NAME, DELETE_TOPIC, Operation};
use crate::codec::ErrorCode;
use crate::error::Refusal;
use crate::feature_level::OPERATION_ACLS_LEVEL;
use crate::topics::{KafkaTopic, partition_names};

/// Most questions about access that a node takes in one call.
const QUESTIONS_MAX: usize = 1000;

type Found = Result<Arc<KafkaTopic>, Refusal>;

impl Session {
    pub(crate) fn allows_for_cluster(&self, action: AccessAction) -> bool {
        self.gateway.callers.allows(&self.caller, action, Resource::Cluster, None)
    }

    /// As [`Self::may_see`]. In Kafka, `Delete` and `Alter` also include `Describe`.
    pub(crate) async fn may_describe(&self, topic: &KafkaTopic) -> bool {
        let has = |operation: Operation| self.allows(Manage, &operation.rule_name(&topic.name), None);
        self.may_see(topic)
            || (has(DELETE_TOPIC) || has(ALTER_TOPIC))
                && Box::pin(self.is_any_denied(Observe, &[topic.log_name(0)])).await == Ok(false)
    }

    /// As [`Self::if_visible`], by [`Self::may_describe`].
    pub(crate) async fn if_describable(&self, name: &str, found: Found) -> Found {
        match found {
            Ok(topic) if self.may_describe(&topic).await => Ok(topic),
            found => self.if_visible(name, found),
        }
    }

    /// A topic as it is now, if the caller may do this to all its partitions, and at least to so many.
    pub(crate) async fn topic_for(
        &self,
        operation: &Operation,
        name: &str,
        partitions: i32,
        request: Option<&'static str>,
    ) -> Found {
        let found = self.gateway.topics.read(name).await;
        let Ok(topic) = &found else {
            let may_know =
                self.check_operation(operation, name, &partition_names(name, 1), None).await.is_ok();
            return if may_know { found } else { self.if_visible(name, found) };
        };
        let logs: Vec<_> =
            (0..partitions.max(topic.partitions).max(1)).map(|index| topic.log_name(index)).collect();
        self.check_operation(operation, name, &logs, request).await?;
        found
    }

    pub(crate) async fn check_group_operation(
        &self,
        operation: &Operation,
        group: &str,
        request: Option<&'static str>,
    ) -> Result<(), Refusal> {
        self.check_operation(operation, group, &[format!("{GROUP_PREFIX}{group}")], request).await
    }

    pub(crate) async fn check_cluster_operation(&self, operation: &Operation) -> Result<(), Refusal> {
        self.check_operation(operation, CLUSTER_NAME, &[], None).await
    }

    /// `names` stand for the resource in rules. With a `request`, the audit log records the decision.
    pub(crate) async fn check_operation(
        &self,
        operation: &Operation,
        resource: &str,
        names: &[String],
        request: Option<&'static str>,
    ) -> Result<(), Refusal> {
        let all_names = [names, &[operation.rule_name(resource)]].concat();
        if let Some(granting) = self.granting_name(operation, resource, names).await
            && !Box::pin(self.is_any_denied(operation.action, &all_names)).await?
            && !self.is_managing_denied(names).await
        {
            self.allows(operation.action, &granting, request);
            return Ok(());
        }
        if let (Some(_), Some(request)) = (&self.caller.name, request) {
            let refused = Resource::Name { namespace: &self.gateway.settings.namespace, name: &all_names[0] };
            self.gateway.callers.directory().record_refusal(&self.caller, operation.action, refused, request);
        }
        Err(Refusal::new(operation.denial(), format!("access rules do not allow this for {resource}")))
    }

    /// The name by which the caller has the operation, unless another rule denies it.
    async fn granting_name(&self, operation: &Operation, resource: &str, names: &[String]) -> Option<String> {
        let has_all = |action| names.iter().all(|name| self.allows(action, name, None));
        if !names.is_empty() && has_all(Manage) {
            return names.first().cloned();
        }
        let own = operation.rule_name(resource);
        let only_reads = operation.action == Observe;
        // Until an ACL can give the right to read settings, it comes with seeing the resource.
        let is_ungated =
            async { matches!(self.gateway.level.has_reached(OPERATION_ACLS_LEVEL).await, Ok(false)) };
        if self.allows(operation.action, &own, None)
            || only_reads && operation.kind == CLUSTER && self.allows_for_cluster(Observe)
            || only_reads && has_all(Observe) && is_ungated.await
        {
            return Some(own);
        }
        operation.including_name(resource).filter(|name| self.allows(Manage, name, None))
    }

    /// Reading settings is a part of `manage`, but a rule for `*` also covers the name of that operation.
    async fn is_managing_denied(&self, names: &[String]) -> bool {
        let namespace = &self.gateway.settings.namespace;
        let is_denied = names.iter().any(|name| {
            self.gateway.callers.denies(&self.caller, Manage, Resource::Name { namespace, name })
        });
        is_denied && !matches!(self.gateway.level.has_reached(OPERATION_ACLS_LEVEL).await, Ok(false))
    }

    /// Denying other actions can take `observe` away, so the node is asked for the deciding rule.
    async fn is_any_denied(&self, action: AccessAction, names: &[String]) -> Result<bool, ErrorCode> {
        let question = |name| AccessQuestion::new(action, &self.gateway.settings.namespace, name);
        let questions: Vec<_> =
            names.iter().filter(|name| !self.allows(action, name, None)).map(question).collect();
        for questions in questions.chunks(QUESTIONS_MAX) {
            let check = self.client.admin().check_access(None, questions).await;
            let decisions = check.map_err(|_| ErrorCode::RequestTimedOut)?.decisions;
            if decisions.into_iter().filter_map(|decision| decision.rule).any(|rule| rule.deny) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
