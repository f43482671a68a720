//! Policies: settings for all queues whose names match a pattern.

use phalanx_proto::v1;

use super::extended::bases;
use super::{Admin, Extended, ExtendedAdmin, QueueSettings};
use crate::call::Idempotency;
use crate::client::queues_client;
use crate::error::Error;

/// Shared settings for all queues of a namespace whose names match a pattern.
///
/// A queue takes each setting from the first of these that sets it: the queue itself, the matching policies
/// in order of precedence, and the defaults. A setting that is `None` or off in a policy counts as not set.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Policy {
    /// Name of the policy, unique within the namespace.
    pub name: String,
    /// The pattern for queue names, such as `orders.*`. `*` matches one word between dots, and `#` any number
    /// of words.
    pub pattern: String,
    /// The precedence of the policy. The higher value wins, and ties go to the first policy by name.
    pub precedence: u32,
    /// The settings that the policy applies.
    pub settings: QueueSettings,
}

/// The settings that a queue inherits from one policy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AppliedPolicy {
    /// Name of the policy.
    pub name: String,
    /// Precedence of the policy.
    pub precedence: u32,
    /// The settings that the queue inherits from the policy.
    pub settings: QueueSettings,
}

impl AppliedPolicy {
    pub(super) fn from_wire(policy: v1::AppliedPolicy) -> Extended<Self> {
        let settings = QueueSettings::from_wire(policy.settings.unwrap_or_default());
        settings.map(|settings| Self { name: policy.name, precedence: policy.precedence, settings })
    }
}

impl Admin {
    /// Creates or replaces a policy. It applies immediately to existing queues, and to new ones from their
    /// creation. The [extra settings](Self::extended) are unchanged.
    ///
    /// ```
    /// # phalanx_memory::example(async |client| {
    /// use std::time::Duration;
    /// use phalanx_client::{Policy, QueueSettings};
    ///
    /// let settings = QueueSettings { lease: Some(Duration::from_secs(300)), ..QueueSettings::default() };
    /// let slow = Policy { name: "slow".into(), pattern: "video.*".into(), precedence: 10, settings };
    /// client.admin().put_policy(slow).await?;
    /// let queue = client.admin().create_queue("video.cut", QueueSettings::default()).await?;
    /// assert_eq!(queue.settings.lease, Some(Duration::from_secs(300)));
    /// assert_eq!(queue.policies[0].name, "slow");
    /// # Ok(())
    /// # });
    /// ```
    ///
    /// # Errors
    /// Returns [`Error::Invalid`] if the settings are not valid for a matching queue. No queue is changed in
    /// that case.
    pub async fn put_policy(&self, policy: Policy) -> Result<(), Error> {
        self.keeping_extras().put_policy(policy.into()).await
    }

    /// Deletes a policy, so that its settings stop applying to queues.
    ///
    /// # Errors
    /// Returns [`Error::Invalid`] if the policy does not exist, and [`Error::OutcomeUnknown`] if no response
    /// arrived.
    pub async fn delete_policy(&self, name: &str) -> Result<(), Error> {
        let request = v1::DeletePolicyRequest { namespace: self.namespace(), name: name.to_owned() };
        let answer = self.client.shared.call(self.to_any_node(Idempotency::NotIdempotent), |target, _| {
            let request = request.clone();
            async move { queues_client(&target).delete_policy(request).await }
        });
        answer.await.map(drop)
    }

    /// Returns the policies of the namespace, sorted by name. The read is linearizable.
    ///
    /// # Errors
    /// Returns only the errors that any call can return, such as [`Error::Unavailable`] and
    /// [`Error::Denied`].
    pub async fn policies(&self) -> Result<Vec<Policy>, Error> {
        self.extended().policies().await.map(bases)
    }
}

impl ExtendedAdmin<'_> {
    /// Creates or replaces a policy. Like [`Admin::put_policy`], but includes the extra settings.
    ///
    /// # Errors
    /// Returns the same errors as [`Admin::put_policy`].
    pub async fn put_policy(self, policy: Extended<Policy>) -> Result<(), Error> {
        self.admin.client.require_settings_level(policy.extra.needs_holds_level()).await?;
        let settings = Some(policy.settings().to_wire());
        let Policy { name, pattern, precedence, .. } = policy.base;
        let policy = v1::Policy { name, pattern, precedence, settings };
        let request = v1::PutPolicyRequest {
            namespace: self.admin.namespace(),
            policy: Some(policy),
            known: Some(self.known),
        };
        let answer =
            self.admin.client.shared.call(self.admin.to_any_node(Idempotency::Idempotent), |target, _| {
                let request = request.clone();
                async move { queues_client(&target).put_policy(request).await }
            });
        answer.await.map(drop)
    }

    /// Returns the policies of the namespace. Like [`Admin::policies`], but includes the extra settings.
    ///
    /// # Errors
    /// Returns the same errors as [`Admin::policies`].
    pub async fn policies(self) -> Result<Vec<Extended<Policy>>, Error> {
        let request = v1::ListPoliciesRequest { namespace: self.admin.namespace() };
        let answer =
            self.admin.client.shared.call(self.admin.to_any_node(Idempotency::ReadOnly), |target, _| {
                let request = request.clone();
                async move { queues_client(&target).list_policies(request).await }
            });
        let policy = |policy: v1::Policy| {
            QueueSettings::from_wire(policy.settings.unwrap_or_default()).map(|settings| Policy {
                name: policy.name,
                pattern: policy.pattern,
                precedence: policy.precedence,
                settings,
            })
        };
        Ok(answer.await?.policies.into_iter().map(policy).collect())
    }
}
