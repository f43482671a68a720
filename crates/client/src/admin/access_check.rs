//! Questions about access: who am I, may I do this, and by which rule.

use phalanx_proto::v1;

use super::{AccessAction, AccessRule, Admin};
use crate::call::Idempotency;
use crate::client::access_client;
use crate::error::Error;

/// Whether an action is allowed somewhere.
///
/// [`AccessAction::Cluster`] needs no names. [`AccessAction::Observe`] without any name asks about the status
/// of the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct AccessQuestion {
    /// What is to be done.
    pub action: AccessAction,
    /// Empty: `default`, whatever the client's namespace is.
    pub namespace: String,
    /// A queue, a topic, or `topic/subscription`; it need not exist. Empty: the namespace as a whole, as for
    /// policies. Creating, changing, seeking and deleting a subscription is managing its topic.
    pub queue: String,
}

impl AccessQuestion {
    /// Whether `action` is allowed on `queue` in `namespace`.
    #[must_use]
    pub fn new(action: AccessAction, namespace: impl Into<String>, queue: impl Into<String>) -> Self {
        Self { action, namespace: namespace.into(), queue: queue.into() }
    }
}

/// The answer of [`Admin::check_access`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct AccessCheck {
    /// Whom the answer is about, such as `user:ann`. Empty without access control.
    pub subject: String,
    /// `false`: the cluster has no access control, and everything is allowed.
    pub is_enforced: bool,
    /// One for each question, in their order.
    pub decisions: Vec<AccessDecision>,
}

/// The answer to one [`AccessQuestion`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct AccessDecision {
    /// Whether it is allowed.
    pub is_allowed: bool,
    /// The configuration of the nodes allows this caller all that no rule denies.
    pub is_administrator: bool,
    /// The first rule that allows it, or the first that denies it. `None`: there is no such rule.
    pub rule: Option<AccessRule>,
    /// The user or role that has the rule.
    pub entry: String,
    /// No rule allows it, but a permission that holds only for RabbitMQ's clients does.
    pub is_by_permission: bool,
    /// Where clients will meet another answer, as texts for people.
    pub remarks: Vec<String>,
}

/// A rule that does not have the effect that it reads as.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct AccessWarning {
    /// The user or role that has the rule.
    pub entry: String,
    /// The rule.
    pub rule: AccessRule,
    /// What the rule does, and what to write instead.
    pub text: String,
    /// The text says what will change when the feature level is raised.
    pub awaits_upgrade: bool,
}

impl Admin {
    /// Compares all rules with the objects that exist now. Nodes of older versions find nothing.
    ///
    /// # Errors
    /// [`Error::Denied`] unless the caller may administer the cluster.
    pub async fn access_warnings(&self) -> Result<Vec<AccessWarning>, Error> {
        let mut all = Vec::new();
        let mut request = v1::ListAccessRequest { with_warnings: true, ..Default::default() };
        loop {
            let answer = self.client.shared.call(self.to_any_node(Idempotency::ReadOnly), |target, _| {
                let request = request.clone();
                async move { access_client(&target).list_access(request).await }
            });
            let page = answer.await?;
            all.extend(page.warnings.into_iter().map(|warning| AccessWarning {
                entry: warning.entry,
                rule: AccessRule::from_wire(warning.rule.unwrap_or_default()),
                text: warning.text,
                awaits_upgrade: warning.awaits_upgrade,
            }));
            if page.next_page_token.is_empty() {
                return Ok(all);
            }
            request.page_token = page.next_page_token;
        }
    }

    /// Says whether `subject` may do what the questions name, and which rule decides. `None`: the caller. Up
    /// to 1,000 questions. Without any, it only says who calls, which needs no right and checks a password.
    /// For that, make the client with [`build`](crate::ClientBuilder::build): `connect` needs some right in
    /// the client's namespace.
    ///
    /// ```
    /// # phalanx_memory::example(async |client| {
    /// use phalanx_client::{AccessAction, AccessQuestion};
    ///
    /// let purge = AccessQuestion::new(AccessAction::Manage, "shop", "orders");
    /// let check = client.admin().check_access(None, &[purge]).await?;
    /// assert!(check.decisions[0].is_allowed);
    /// # Ok(())
    /// # });
    /// ```
    ///
    /// # Errors
    /// [`Error::Denied`] for a caller who has proved no name, and for another subject unless the caller may
    /// administer the cluster.
    pub async fn check_access(
        &self,
        subject: Option<&str>,
        questions: &[AccessQuestion],
    ) -> Result<AccessCheck, Error> {
        let questions = questions.iter().map(|question| v1::AccessQuestion {
            action: question.action.to_wire().into(),
            namespace: question.namespace.clone(),
            queue: question.queue.clone(),
        });
        let subject = subject.unwrap_or_default().to_owned();
        let request = v1::CheckRequest { subject, questions: questions.collect() };
        let answer = self.client.shared.call(self.to_any_node(Idempotency::ReadOnly), |target, _| {
            let request = request.clone();
            async move { access_client(&target).check(request).await }
        });
        let v1::CheckResponse { subject, is_enforced, decisions } = answer.await?;
        let decisions = decisions.into_iter().map(|decision| AccessDecision {
            is_allowed: decision.is_allowed,
            is_administrator: decision.is_administrator,
            rule: decision.rule.map(AccessRule::from_wire),
            entry: decision.entry,
            is_by_permission: decision.is_by_permission,
            remarks: decision.remarks,
        });
        Ok(AccessCheck { subject, is_enforced, decisions: decisions.collect() })
    }
}
