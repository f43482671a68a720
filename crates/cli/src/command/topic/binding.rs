//! `phalanx binding`: forwards messages from a topic to a queue or another topic.

use phalanx_client::{Admin, Binding, BindingInfo, Client, Conditions, Error};
use phalanx_host::PROTOCOLS;
use phalanx_operator::binding_replay::NewBinding;
use phalanx_operator::replay_check::ReplayCheck;
use phalanx_operator::whole_topics::{Coverage, KeptBinding};
use serde::Serialize;

use super::partitioned::{PartitionedTopic, annotations_to_create, annotations_to_widen, split_name};
use crate::annotations::{self, DeclaredAnnotations};
use crate::args::{BindingCommand, CommonArgs, ConditionArgs, OutputFormat};
use crate::command::queue::confirm;
use crate::command::{connect, departures, object, with_hint_if_missing};
use crate::terminal::messages::print;
use crate::terminal::output::{Failure, Outcome, duration, millis, note, pairs, show, table, thousands};

/// The state of a binding whose whole topic was deleted, and may be created again.
const AWAITS_TOPIC: &str = "awaits-topic";

/// A binding, as `--output json` shows it.
#[derive(Default, Serialize)]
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
    let topic = topic_of(&mut command).clone();
    let from = if let BindingCommand::Create { from, .. } = &command { from.as_ref() } else { None };
    let replay = ReplayCheck::new(&client, PROTOCOLS, from);
    let failure = admin.list_bindings(&topic).await.err().filter(|_| !topic.is_empty());
    let is_native = failure.is_none();
    let Some(mut whole) = PartitionedTopic::find_after(&admin, &topic, failure).await? else {
        // Whoever may not read the gateways' records gets the usual response.
        if !is_native
            && let Ok(kept) = KeptBinding::list(&client, Some(&topic)).await
            && !kept.is_empty()
        {
            return run_without_topic(&client, command, &kept, common).await;
        }
        let is_new = matches!(command, BindingCommand::Create { .. });
        let coverage = (is_new && is_only_partition(&admin, &topic).await?).then_some(Coverage::OnePartition);
        return run_in_topic(&client, command, coverage, &replay, common).await;
    };
    let existing = match &mut command {
        BindingCommand::List { topic } => {
            let mut all = Vec::new();
            for (_, log) in &whole.partitions {
                all.extend(admin.list_bindings(log).await?);
            }
            return list(topic, &all, common.output);
        }
        BindingCommand::Create { from, .. } => {
            whole.check_place(from.as_ref())?;
            None
        }
        BindingCommand::Delete { name, yes, .. } => {
            confirm(*yes, &format!("{whole}. Delete binding {name} of each with all that waits in it?"))?;
            *yes = true;
            Some(name.clone())
        }
        BindingCommand::Info { name, .. } | BindingCommand::Update { name, .. } => Some(name.clone()),
    };
    let run_in_partition = async |log: &str| {
        let mut command = command.clone();
        log.clone_into(topic_of(&mut command));
        run_in_topic(&client, command, Some(Coverage::WholeTopic), &replay, common).await
    };
    whole.for_each(&admin, existing.as_deref(), run_in_partition).await
}

/// Whether a binding of this topic would look like one that an earlier release made for a whole topic.
async fn is_only_partition(admin: &Admin, topic: &str) -> Result<bool, Error> {
    let Some((whole, 0)) = split_name(topic) else { return Ok(false) };
    Ok(PartitionedTopic::find(admin, whole).await?.is_some_and(|whole| whole.partitions.len() == 1))
}

/// Runs a command on the bindings that wait for a deleted topic.
async fn run_without_topic(
    client: &Client,
    command: BindingCommand,
    kept: &[KeptBinding],
    common: &CommonArgs,
) -> Outcome {
    let named = |name: &str| kept.iter().find(|one| one.name == name);
    match command {
        BindingCommand::List { topic } => {
            let rows: Vec<_> = kept.iter().map(|one| kept_json(client.namespace(), one)).collect();
            show(common.output, &rows, || bindings_table(&topic, &rows))
        }
        BindingCommand::Delete { topic, name, yes } if named(&name).is_some() => {
            confirm(yes, &format!("Delete binding {name}, which waits for a new topic {topic}?"))?;
            if let Some(one) = named(&name) {
                one.delete(client).await?;
            }
            let document = serde_json::json!({ "deleted": name, "topic": topic });
            show(common.output, &document, || format!("binding {name} of topic {topic} is deleted"))
        }
        mut other => {
            let topic = topic_of(&mut other);
            Err(Failure::new(format!(
                "topic {topic} was deleted, and its bindings wait for the next topic of that name: \
                 `phalanx binding list {topic}` shows them, and `phalanx binding delete` ends them"
            )))
        }
    }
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

async fn run_in_topic(
    client: &Client,
    command: BindingCommand,
    coverage: Option<Coverage>,
    replay: &ReplayCheck,
    common: &CommonArgs,
) -> Outcome {
    let admin = client.admin();
    match command {
        BindingCommand::Create { topic, name, to, from, conditions, annotations } => {
            let conditions = merge(Conditions::default(), conditions);
            let existing = match coverage {
                Some(_) => admin.list_bindings(&topic).await?.into_iter().find(|one| one.name == name),
                None => None,
            };
            let existing = existing.as_ref().map(|one| &one.annotations);
            let annotations = annotations_to_create(annotations.for_new(), coverage, existing);
            let new =
                NewBinding { topic: &topic, name: &name, target: &to, conditions, start: from, annotations };
            let mut made = new.create(replay, &|text| note(&format!("phalanx: {text}"))).await?;
            if let wider @ Some(_) = annotations_to_widen(coverage, &made.annotations) {
                made = admin
                    .update_binding_with(&topic, &name, made.conditions, wider, Some(made.version))
                    .await?;
            }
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
        bindings_table(topic, &rows)
    })
}

fn bindings_table(topic: &str, all: &[BindingJson]) -> String {
    let row = |one: &BindingJson| {
        vec![
            if one.topic == topic { one.name.clone() } else { format!("{}/{}", one.topic, one.name) },
            one.target.clone(),
            or_all(&one.pattern),
            or_all(&one.filter),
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

fn kept_json(namespace: &str, one: &KeptBinding) -> BindingJson {
    BindingJson {
        namespace: namespace.to_owned(),
        topic: one.topic.clone(),
        name: one.name.clone(),
        target: one.target.clone(),
        state: AWAITS_TOPIC.to_owned(),
        pattern: one.conditions.pattern.clone(),
        filter: one.conditions.filter.clone(),
        annotations: DeclaredAnnotations(one.annotations.clone()),
        ..BindingJson::default()
    }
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
