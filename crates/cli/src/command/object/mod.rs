//! `phalanx object`, and its short forms `group`, `exchange`, `connection`, `channel` and `session`.
//!
//! These commands only know the names of kinds and actions. The gateways define their meaning.

mod action;
pub mod find;
mod find_message;
mod json;
mod list;
mod text;

use phalanx_client::{Client, Error};
use phalanx_gateway::objects::{Detail, Inputs, ObjectError, PAGE_OBJECTS_MAX, Query, Section, Stored};
use phalanx_host::PROTOCOLS;
use serde_json::json;

use crate::args::{
    CommonArgs, ConnectionCommand, ExchangeCommand, GroupCommand, ObjectChangeArgs, ObjectCommand,
    OutputFormat, ViewCommand,
};
use crate::command::connect;
use crate::object_kinds::{Kinds, failure};
use crate::resources::kind_path;
use crate::terminal::output::{Failure, Outcome, note, show, table};
pub use action::delete;
pub use list::children as list_children;
pub use text::objects as objects_text;

/// Runs `phalanx object ...`.
pub async fn run(command: ObjectCommand, common: &CommonArgs) -> Outcome {
    match command {
        ObjectCommand::Kinds => kinds(common.output),
        ObjectCommand::List { kind, list } => view(&kind, ViewCommand::List(list), common).await,
        ObjectCommand::Info { kind, object } => view(&kind, ViewCommand::Info(object), common).await,
        ObjectCommand::Run { kind, change, action, inputs } => {
            action::run(&kind, change, &action, inputs.into_iter().collect(), common).await
        }
        ObjectCommand::Delete { kind, change } => {
            action::run(&kind, change, action::DELETE, Inputs::new(), common).await
        }
    }
}

/// Runs `phalanx group ...`.
pub async fn group(command: GroupCommand, common: &CommonArgs) -> Outcome {
    let kind = "consumer-group";
    match command {
        GroupCommand::View(command) => view(kind, command, common).await,
        GroupCommand::Reset { change, to, topic, partition } => {
            let inputs = given(&[("to", Some(to)), ("topic", topic), ("partition", joined(&partition, ","))]);
            action::run(kind, change, "reset", inputs, common).await
        }
        GroupCommand::Delete(change) => {
            action::run(kind, change, action::DELETE, Inputs::new(), common).await
        }
    }
}

/// Runs `phalanx exchange ...`.
pub async fn exchange(command: ExchangeCommand, common: &CommonArgs) -> Outcome {
    let kind = "exchange";
    match command {
        ExchangeCommand::View(command) => view(kind, command, common).await,
        ExchangeCommand::Route { object, routing_key, header } => {
            let inputs = given(&[("routing_key", routing_key), ("headers", joined(&header, "\n"))]);
            action::run(kind, ObjectChangeArgs { object, dry_run: true, yes: false }, "route", inputs, common)
                .await
        }
        ExchangeCommand::Delete(change) => {
            action::run(kind, change, action::DELETE, Inputs::new(), common).await
        }
    }
}

/// Runs `phalanx connection ...` and `phalanx channel ...`.
pub async fn connection(kind: &str, command: ConnectionCommand, common: &CommonArgs) -> Outcome {
    match command {
        ConnectionCommand::View(command) => view(kind, command, common).await,
        ConnectionCommand::Close { change, reason } => {
            action::run(kind, change, "close", given(&[("reason", reason)]), common).await
        }
    }
}

/// Runs `list` or `info` of a kind.
pub async fn view(kind: &str, command: ViewCommand, common: &CommonArgs) -> Outcome {
    match command {
        ViewCommand::List(args) => Box::pin(list::run(kind, args, common)).await,
        ViewCommand::Info(args) => {
            let kinds = Kinds::parse(kind, args.protocol.as_deref())?;
            let client = connect(common).await?;
            let detail = kinds.describe(&client, &args.name).await.map_err(failure)?;
            show_detail(&client, &detail, common.output).await
        }
    }
}

/// Looks up `name` as a gateway object after a native call has failed with `error`. `None`: there is no such
/// object, so the error stands.
pub async fn instead_of_native(
    client: &Client,
    sections: &[Section],
    name: &str,
    error: &Error,
) -> Result<Option<Detail>, Failure> {
    if !matches!(error, Error::QueueNotFound { .. }) {
        return Ok(None);
    }
    match Box::pin(Kinds::matching(|kind| sections.contains(&kind.section)).describe(client, name)).await {
        Err(ambiguous @ ObjectError::Conflict(_)) => Err(failure(ambiguous)),
        described => Ok(described.ok()),
    }
}

/// Prints an object with its children, and a topic with its consumer groups.
pub async fn show_detail(client: &Client, detail: &Detail, output: OutputFormat) -> Outcome {
    let id = &detail.object.id;
    // Bindings are among the edges.
    let mut kinds = Kinds::matching(|kind| kind.name != id.kind && kind.section != Section::Routing);
    kinds.0.retain(|(protocol, _)| protocol.name == id.protocol);
    let mut children = kinds.list(client, &Query::new("").with_parent(id.clone()), PAGE_OBJECTS_MAX).await;
    if let Some(log @ Stored::Topic(_)) = detail.object.stored.first() {
        kinds.0.retain(|(_, kind)| kind.section == Section::ConsumerGroups);
        let query = Query::new("").with_namespace(&id.namespace).with_stored(log.clone());
        let groups = kinds.list(client, &query, PAGE_OBJECTS_MAX).await;
        children.objects.extend(groups.objects);
        children.gaps.extend(groups.gaps);
        children.has_more |= groups.has_more;
    }
    show(output, &json::detail(detail, &children.objects), || text::detail(detail, &children.objects))?;
    children.gaps.iter().for_each(|gap| note(&format!("the list of its children may be incomplete: {gap}")));
    if children.has_more {
        note("it has more children (`phalanx object list` shows all)");
    }
    Ok(())
}

fn kinds(output: OutputFormat) -> Outcome {
    let mut json = Vec::new();
    let mut rows = Vec::new();
    for (protocol, kind) in PROTOCOLS.kinds() {
        json.push(json!({ "protocol": protocol.name, "kind": kind.name, "is_defined": kind.is_defined }));
        let in_files = if kind.is_defined { "yes" } else { "" };
        rows.push(vec![kind_path(protocol.name, kind.name), protocol.system.to_owned(), in_files.to_owned()]);
    }
    show(output, &json, || table(&["kind", "system", "section of an export"], rows))
}

fn given(inputs: &[(&str, Option<String>)]) -> Inputs {
    inputs.iter().filter_map(|(key, value)| Some(((*key).to_owned(), value.clone()?))).collect()
}

fn joined(values: &[String], separator: &str) -> Option<String> {
    (!values.is_empty()).then(|| values.join(separator))
}
