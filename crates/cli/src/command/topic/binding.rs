//! `phalanx binding`: forwards messages from a topic to a queue or another topic.

use phalanx_client::{Binding, BindingInfo, Client, Conditions, Error};
use serde::Serialize;

use super::partitioned::PartitionedTopic;
use crate::annotations::{self, DeclaredAnnotations};
use crate::args::{BindingCommand, CommonArgs, ConditionArgs, OutputFormat};
use crate::command::queue::confirm;
use crate::command::{connect, departures, object, with_hint_if_missing};
use crate::terminal::messages::print;
use crate::terminal::output::{Failure, Outcome, duration, millis, pairs, show, table, thousands};

/// A binding, as `--output json` shows it.
#[derive(Serialize)]
struct BindingJson {
    namespace: String,
    topic: String,
    name: String,
    target: String,
    uid: u64,
    shard: u64,
    state: String,
    version: u64,
    created_ms: u64,
    pattern: String,
    filter: String,
    annotations: DeclaredAnnotations,
    updated_ms: u64,
}

#[derive(Serialize)]
struct InfoJson {
    #[serde(flatten)]
    binding: BindingJson,
    waiting: u64,
    waiting_bytes: u64,
    oldest_age_ms: Option<u64>,
    carried_total: u64,
    unseen: u64,
    target_gone: bool,
}

/// Runs `phalanx binding ...`.
pub async fn run(mut command: BindingCommand, common: &CommonArgs) -> Outcome {
    let client = connect(common).await?;
    let admin = client.admin();
    let Some(whole) = PartitionedTopic::find_unless_native(&admin, topic_of(&mut command)).await? else {
        return run_in_topic(&client, command, common).await;
    };
    match &mut command {
        BindingCommand::List { topic } => {
            let mut all = Vec::new();
            for (_, log) in &whole.partitions {
                all.extend(admin.list_bindings(log).await?);
            }
            return list(topic, &all, common.output);
        }
        BindingCommand::Create { from, .. } => whole.check_place(from.as_ref())?,
        BindingCommand::Delete { name, yes, .. } => {
            confirm(*yes, &format!("{whole}. Delete binding {name} of each with all that waits in it?"))?;
            *yes = true;
        }
        BindingCommand::Info { .. } | BindingCommand::Update { .. } => {}
    }
    let run_in_partition = async |log: &str| {
        let mut command = command.clone();
        log.clone_into(topic_of(&mut command));
        run_in_topic(&client, command, common).await
    };
    whole.for_each(run_in_partition).await?;
    if matches!(command, BindingCommand::Create { .. }) {
        whole.note_later_partitions();
    }
    Ok(())
}

fn topic_of(command: &mut BindingCommand) -> &mut String {
    use BindingCommand::*;
    let (Create { topic, .. }
    | List { topic }
    | Info { topic, .. }
    | Update { topic, .. }
    | Delete { topic, .. }) = command;
    topic
}

async fn run_in_topic(client: &Client, command: BindingCommand, common: &CommonArgs) -> Outcome {
    let admin = client.admin();
    match command {
        BindingCommand::Create { topic, name, to, from, conditions, annotations } => {
            let conditions = merge(Conditions::default(), conditions);
            let annotations = annotations.for_new();
            let made = admin.create_binding_with(&topic, &name, &to, conditions, from, annotations).await?;
            show(common.output, &json(&made), || {
                format!("binding {name} carries from topic {topic} to {}", made.target)
            })
        }
        BindingCommand::List { topic } => match admin.list_bindings(&topic).await {
            Ok(all) => list(&topic, &all, common.output),
            Err(error) => object::list_children(client, "binding", &topic, error, common.output).await,
        },
        BindingCommand::Info { topic, name } => {
            info(&admin.binding_info(&topic, &name).await.map_err(with_list_hint)?, common.output)
        }
        BindingCommand::Update { topic, name, conditions, annotations } => {
            let before = admin.binding_info(&topic, &name).await.map_err(with_list_hint)?.binding;
            let wanted = merge(before.conditions, conditions);
            let annotations = annotations.applied_to(&before.annotations);
            let version = Some(before.version);
            let now = admin.update_binding_with(&topic, &name, wanted, annotations, version).await?;
            show(common.output, &json(&now), || {
                format!("binding {name} of topic {topic} has version {}", now.version)
            })
        }
        BindingCommand::Delete { topic, name, yes } => {
            confirm(yes, &format!("Delete binding {name} of topic {topic} with all that waits in it?"))?;
            admin.delete_binding(&topic, &name).await?;
            let document = serde_json::json!({ "deleted": name, "topic": topic });
            let result = (document, format!("binding {name} of topic {topic} is deleted"));
            departures::show_deleted(&admin, &[format!("{topic}/{name}")], result, common.output).await
        }
    }
}

fn with_list_hint(error: Error) -> Failure {
    with_hint_if_missing("`phalanx binding list TOPIC` lists the existing ones".to_owned())(error)
}

fn merge(base: Conditions, wanted: ConditionArgs) -> Conditions {
    Conditions {
        pattern: wanted.pattern.unwrap_or(base.pattern),
        filter: wanted.filter.unwrap_or(base.filter),
    }
}

fn or_all(text: &str) -> String {
    if text.is_empty() { "any" } else { text }.to_owned()
}

fn list(topic: &str, all: &[Binding], output: OutputFormat) -> Outcome {
    let rows: Vec<BindingJson> = all.iter().map(json).collect();
    show(output, &rows, || {
        if all.is_empty() {
            return format!("no bindings; `phalanx binding create {topic} NAME --to QUEUE` makes one");
        }
        bindings_table(topic, all)
    })
}

fn bindings_table(topic: &str, all: &[Binding]) -> String {
    let row = |one: &Binding| {
        vec![
            if one.topic == topic { one.name.clone() } else { format!("{}/{}", one.topic, one.name) },
            one.target.clone(),
            or_all(&one.conditions.pattern),
            or_all(&one.conditions.filter),
            one.state.clone(),
        ]
    };
    table(&["binding", "to", "routing keys", "headers", "state"], all.iter().map(row).collect())
}

fn info(info: &BindingInfo, output: OutputFormat) -> Outcome {
    let binding = &info.binding;
    let json = InfoJson {
        binding: json(binding),
        waiting: info.waiting,
        waiting_bytes: info.waiting_bytes,
        oldest_age_ms: info.oldest_age.map(millis),
        carried_total: info.carried_total,
        unseen: info.unseen,
        target_gone: info.target_gone,
    };
    show(output, &json, || {
        let gone = if info.target_gone { ", which was deleted: nothing is forwarded" } else { "" };
        let text = pairs(&[
            ("binding", format!("{}/{} ({})", binding.topic, binding.name, binding.state)),
            ("to", format!("{}{gone}", binding.target)),
            ("routing keys", or_all(&binding.conditions.pattern)),
            ("headers", or_all(&binding.conditions.filter)),
            ("waiting", format!("{}, {} bytes", thousands(info.waiting), thousands(info.waiting_bytes))),
            ("oldest waiting", info.oldest_age.map_or("none".to_owned(), |age| duration(millis(age)))),
            ("carried", thousands(info.carried_total)),
        ]);
        [vec![text], annotations::describe(&binding.annotations)].concat().join("\n")
    })
}

fn json(one: &Binding) -> BindingJson {
    BindingJson {
        namespace: one.namespace.clone(),
        topic: one.topic.clone(),
        name: one.name.clone(),
        target: one.target.clone(),
        uid: one.uid,
        shard: one.shard,
        state: one.state.clone(),
        version: one.version,
        created_ms: print::unix_ms(one.created),
        pattern: one.conditions.pattern.clone(),
        filter: one.conditions.filter.clone(),
        annotations: DeclaredAnnotations(one.annotations.clone()),
        updated_ms: print::unix_ms(one.updated),
    }
}
