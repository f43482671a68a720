//! `phalanx access check`: shows the caller's identity, whether an action is allowed, and which rule decides.

use phalanx_client::{AccessAction, AccessDecision, AccessQuestion};
use serde::Serialize;

use super::access::{RuleJson, actions_of, name_of};
use crate::absence;
use crate::args::{AccessCheckArgs, CommonArgs};
use crate::command::client_builder;
use crate::context::ClusterConnection;
use crate::terminal::output::{EXIT_FAILED, Failure, Outcome, note, show};

/// The result, as `--output json` shows it.
#[derive(Serialize)]
struct CheckJson {
    /// The authenticated identity; empty without access control.
    subject: String,
    enforced: bool,
    decisions: Vec<DecisionJson>,
}

#[derive(Serialize)]
struct DecisionJson {
    action: &'static str,
    namespace: Option<String>,
    queue: Option<String>,
    allowed: bool,
    administrator: bool,
    rule: Option<RuleJson>,
    /// The user or role that has the rule.
    entry: Option<String>,
    /// Whether only a RabbitMQ permission allows the action.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    by_permission: bool,
    /// Cases in which clients will get a different decision.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    remarks: Vec<String>,
}

/// Runs `phalanx access check`.
pub async fn run(args: AccessCheckArgs, common: &CommonArgs) -> Outcome {
    let destination = ClusterConnection::of(common)?;
    // `connect` would reject a caller who has no permission in the namespace.
    let admin = client_builder(&destination)?.build()?.admin();
    let queue = args.queue.unwrap_or_default();
    let actions = args.actions.map(|actions| actions_of(&actions.0)).unwrap_or_default();
    let question = |action| AccessQuestion::new(action, &destination.namespace, &queue);
    let questions: Vec<_> = actions.into_iter().map(question).collect();
    let check = tokio::select! {
        check = admin.check_access(args.subject.as_deref(), &questions) => check?,
        failure = absence::watch(&destination) => return Err(failure),
    };
    let decisions = questions.into_iter().zip(check.decisions).map(decision_json).collect();
    let json = CheckJson { subject: check.subject, enforced: check.is_enforced, decisions };
    show(common.output, &json, || text(&json))?;
    for decision in &json.decisions {
        decision.remarks.iter().for_each(|remark| note(&format!("note on {}: {remark}", decision.action)));
    }
    if json.decisions.iter().all(|decision| decision.allowed) {
        Ok(())
    } else {
        Err(Failure::silent(EXIT_FAILED))
    }
}

fn decision_json((question, decision): (AccessQuestion, AccessDecision)) -> DecisionJson {
    let is_for_queues = question.action != AccessAction::Cluster;
    DecisionJson {
        action: name_of(question.action),
        namespace: is_for_queues.then_some(question.namespace),
        queue: Some(question.queue).filter(|queue| is_for_queues && !queue.is_empty()),
        allowed: decision.is_allowed,
        administrator: decision.is_administrator,
        rule: decision.rule.map(RuleJson::from),
        entry: Some(decision.entry).filter(|entry| !entry.is_empty()),
        by_permission: decision.is_by_permission,
        remarks: decision.remarks,
    }
}

fn text(check: &CheckJson) -> String {
    if !check.enforced {
        return "the cluster has no access control: everybody may do everything".to_owned();
    }
    if check.decisions.is_empty() {
        return check.subject.clone();
    }
    let line = |decision: &DecisionJson| {
        let action = decision.action;
        let what = match (&decision.queue, &decision.namespace) {
            (Some(queue), Some(namespace)) => format!("{action} {queue} in {namespace}"),
            (None, Some(namespace)) => format!("{action} namespace {namespace}"),
            (_, None) => action.to_owned(),
        };
        let why = match decision.rule.as_ref().zip(decision.entry.as_ref()) {
            Some((rule, entry)) => format!("{entry} has `{}`", rule.text()),
            None if decision.by_permission => "has a permission of RabbitMQ".to_owned(),
            None if decision.administrator && decision.allowed => "is an administrator".to_owned(),
            None => "no rule allows it".to_owned(),
        };
        format!("{} {}: {what} ({why})", if decision.allowed { "yes," } else { "no, " }, check.subject)
    };
    check.decisions.iter().map(line).collect::<Vec<_>>().join("\n")
}
