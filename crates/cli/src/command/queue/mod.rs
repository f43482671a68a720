//! `phalanx queue ...`: create, list, info, update, delete and purge. The other commands have files of their
//! own.

mod cancel;
mod consumers;
pub mod copy;
mod dead_letters;
mod export;
mod group_state;
mod list;
mod parts;
pub mod peek;
pub mod policy;
mod replace;
pub mod schedule;
pub mod selection_job;
pub mod stats;

use std::collections::BTreeMap;
use std::io::{BufRead as _, IsTerminal as _};

use phalanx_client::{Client, Error, Extended, PriorityInfo, PurgeOptions, Queue, QueueInfo, QueueSettings};
use phalanx_gateway::objects::{Section, Stored};
use phalanx_host::PROTOCOLS;
use serde::Serialize;

use crate::annotations::{self, DeclaredAnnotations};
use crate::args::{CommonArgs, OutputFormat, QueueCommand};
use crate::command::{connect, departures, object};
use crate::gateway_data::{OwnerJson, check_not_internal, check_not_part, rules_row};
use crate::settings::{self, SettingsJson};
use crate::terminal::messages::print;
use crate::terminal::output::{self, Failure, Outcome, duration, messages, millis, pairs, show, thousands};
use consumers::ConsumerJson;
use policy::{AppliedJson, applied};

// The annotation that the RabbitMQ gateway puts on its queues.
const RABBITMQ_ANNOTATION: &str = "amqp";
const UNLIMITED_LENGTH: u64 = 1_000_000_000;
const UNLIMITED_BYTES: u64 = 64 << 40;

/// A queue, as `--output json` shows it.
#[derive(Serialize)]
struct QueueJson {
    namespace: String,
    name: String,
    uid: u64,
    shard: u64,
    state: String,
    version: u64,
    created_ms: u64,
    settings: SettingsJson,
    policies: Vec<AppliedJson>,
    annotations: DeclaredAnnotations,
    updated_ms: u64,
    owner: String,
    object: Option<OwnerJson>,
}

#[derive(Serialize)]
struct InfoJson {
    #[serde(flatten)]
    queue: QueueJson,
    ready: u64,
    leased: u64,
    delayed: u64,
    parked: u64,
    leaving: u64,
    bytes: u64,
    groups: u64,
    oldest_age_ms: Option<u64>,
    next_sequence: u64,
    producers: u64,
    sent_total: u64,
    acked_total: u64,
    delivered_total: u64,
    redelivered_total: u64,
    expired_total: u64,
    dead_lettered_total: u64,
    dropped_total: u64,
    leader_node: u64,
    unseen: u64,
    marks: BTreeMap<String, u64>,
    priorities: Vec<PriorityJson>,
    consumers: Vec<ConsumerJson>,
    last_consumer: Option<ConsumerJson>,
    last_consumer_left_ms: Option<u64>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    parts: Vec<serde_json::Value>,
}

#[derive(Serialize)]
struct PriorityJson {
    priority: u32,
    oldest_age_ms: u64,
}

/// Runs `phalanx queue ...`.
pub async fn run(command: QueueCommand, common: &CommonArgs) -> Outcome {
    let client = connect(common).await?;
    let admin = client.admin();
    match command {
        QueueCommand::Copy(args) => copy::run(&client, &args, common).await,
        QueueCommand::Create { name, colocate_with, owner, settings, annotations } => {
            let settings = settings.applied_to(Extended::default());
            let annotations = annotations.for_new();
            let queue = match owner {
                Some(owner) => {
                    admin.extended().create_owned_queue(&name, &owner, settings, annotations).await?
                }
                None => admin.extended().create_queue(&name, &colocate_with, settings, annotations).await?,
            };
            show(common.output, &queue_json(&queue), || match queue.extra.parts {
                Some(count) => format!("queue {} has {}", queue.name, parts::counted(count)),
                None => format!("queue {} is on shard {}", queue.name, queue.shard),
            })
        }
        QueueCommand::List { internal } => list::run(&admin, internal, common.output).await,
        QueueCommand::Stats(args) => stats::stats(&client, &args, common.output).await,
        QueueCommand::History { name } => stats::history(&admin, name.as_deref(), common.output).await,
        QueueCommand::Info { name } => describe(&client, &name, common.output).await,
        QueueCommand::Update { name, settings, annotations } => {
            let before = admin.extended().queue_info(&name).await?.queue();
            let wanted = settings.applied_to(before.settings());
            // Only an update that sends their list back can remove the settings that a gateway has added.
            let has_added = before.annotations.contains_key(phalanx_levels::added_settings::ANNOTATION);
            let annotations = annotations
                .applied_to(&before.annotations)
                .or_else(|| has_added.then(|| before.annotations.clone()));
            let queue =
                admin.extended().update_queue(&name, wanted, annotations, Some(before.version)).await?;
            show(common.output, &queue_json(&queue), || {
                format!("queue {} has settings version {}", queue.name, queue.version)
            })
        }
        QueueCommand::Delete { name, yes, force } => delete(&client, &name, yes, force, common.output).await,
        QueueCommand::Export(args) => export::run(&client, &args).await,
        QueueCommand::DeadLetters { name, selection } => {
            dead_letters::run(&client, &name, &selection, common).await
        }
        QueueCommand::Peek(args) => peek::peek(&client, &args, common.output).await,
        QueueCommand::Groups(args) => peek::groups(&admin, &args, common.output).await,
        QueueCommand::GroupKeys { name, count } => group_state::keys(&admin, &name, count, common).await,
        QueueCommand::GroupState { name, group } => group_state::state(&admin, &name, group, common).await,
        QueueCommand::Cancel { name, sequences } => cancel::run(&client, &name, sequences, common).await,
        QueueCommand::Consumers { name } => consumers::consumers(&admin, &name, common.output).await,
        QueueCommand::DeleteMessages { job, parked, all, yes } => {
            selection_job::delete(&client, &job, (parked, all, yes), common.output).await
        }
        QueueCommand::Replace(args) => replace::run(&client, args, common.output).await,
        QueueCommand::Redrive { job, include_deferred } => {
            selection_job::redrive(&client, &job, include_deferred, common.output).await
        }
        QueueCommand::EndLease { job, all } => {
            selection_job::end_lease(&client, &job, all, common.output).await
        }
        QueueCommand::Move { job, to, back: _, parked } => {
            selection_job::move_messages(&client, &job, to, parked, common.output).await
        }
        QueueCommand::Purge { name, keep_in_flight, forget_deduplication_ids, yes, force } => {
            check_not_internal("queue", &name, force)?;
            confirm(yes, &format!("Remove all messages of queue {name}?"))?;
            let mut options = PurgeOptions::default();
            options.keep_in_flight = keep_in_flight;
            options.forget_deduplication_ids = forget_deduplication_ids;
            purge(&client.with_guards(!force), &name, options, common.output).await
        }
    }
}

async fn purge(client: &Client, name: &str, options: PurgeOptions, output: OutputFormat) -> Outcome {
    let removed = client.admin().purge_queue_with(name, options).await.map_err(unknown_purge)?;
    show(output, &serde_json::json!({ "purged": name, "removed": removed }), || {
        format!("{} removed from queue {name}", messages(removed))
    })
}

async fn delete(client: &Client, name: &str, yes: bool, force: bool, output: OutputFormat) -> Outcome {
    let admin = client.with_guards(!force).admin();
    check_not_internal("queue", name, force)?;
    check_not_part(&admin, &Stored::Queue(name.to_owned()), force, yes).await?;
    confirm(yes, &format!("Delete queue {name} with all its messages?"))?;
    let names = departures::names_of_queue(&admin, name).await;
    admin.delete_queue(name).await?;
    let result = (serde_json::json!({ "deleted": name }), format!("queue {name} is deleted"));
    departures::show_deleted(&admin, &names, result, output).await
}

fn unknown_purge(error: Error) -> Failure {
    let unknown = error.is_outcome_unknown();
    let mut failure = Failure::from(error);
    if unknown {
        failure.message.push_str("; look at `phalanx queue info` before you purge again");
    }
    failure
}

/// Asks for confirmation. Without a terminal, `--yes` is required.
pub fn confirm(yes: bool, question: &str) -> Outcome {
    if yes {
        return Ok(());
    }
    if !std::io::stdin().is_terminal() {
        return Err(Failure::usage(
            "standard input is not a terminal: add --yes to continue without confirmation",
        ));
    }
    output::note(&format!("{question} [y/N]"));
    let mut answer = String::new();
    std::io::stdin().lock().read_line(&mut answer)?;
    match answer.trim() {
        "y" | "Y" | "yes" => Ok(()),
        _ => Err(Failure::new("cancelled")),
    }
}

async fn describe(client: &Client, name: &str, output: OutputFormat) -> Outcome {
    match client.admin().extended().queue_info(name).await {
        Ok(found) => info(&found, output),
        Err(error) => {
            let detail =
                object::instead_of_native(client, &[Section::Queues, Section::Subscriptions], name, &error)
                    .await?;
            object::show_detail(client, &detail.ok_or(error)?, output).await
        }
    }
}

fn info(info: &Extended<QueueInfo>, output: OutputFormat) -> Outcome {
    show(output, &info_json(info), || {
        let queue = info.queue();
        let mut rows = vec![
            ("queue", format!("{}/{} ({})", queue.namespace, queue.name, queue.state)),
            (
                "shard",
                info.extra
                    .parts
                    .map_or(format!("{}, led by node {}", queue.shard, info.leader_node), parts::counted),
            ),
            ("ready", thousands(info.ready)),
            ("  of these delayed", thousands(info.delayed)),
            ("leased", thousands(info.leased)),
            ("parked", thousands(info.parked)),
            ("leaving for other queues", thousands(info.leaving)),
            ("bytes", thousands(info.bytes)),
            ("groups", thousands(info.groups)),
            ("oldest message", info.oldest_age.map_or("none".to_owned(), |age| duration(millis(age)))),
            ("sent / acked", format!("{} / {}", thousands(info.sent_total), thousands(info.acked_total))),
            (
                "delivered / again",
                format!("{} / {}", thousands(info.delivered_total), thousands(info.redelivered_total)),
            ),
            (
                "expired / dropped",
                format!("{} / {}", thousands(info.expired_total), thousands(info.dropped_total)),
            ),
            ("dead letters", thousands(info.dead_lettered_total)),
            ("producers", thousands(info.producers)),
        ];
        let mut settings = queue.settings();
        settings.base.dead_letter = settings.base.dead_letter.as_deref().map(shown_target);
        let settings = settings::describe(&settings);
        rows.extend(settings.iter().map(|(label, value)| (label.as_str(), value.clone())));
        rows.extend(rules_row(info.declaration()));
        let mut text = pairs(&rows);
        for line in extra_lines(info) {
            text.push('\n');
            text.push_str(&line);
        }
        if !info.consumers.is_empty() {
            text.push('\n');
            text.push_str(&consumers::consumers_table(&info.consumers));
        }
        text
    })
}

/// What people call a dead-letter target, which may be a gateway's internal queue.
fn shown_target(target: &str) -> String {
    PROTOCOLS.shown_name(&Stored::Queue(target.to_owned()), &BTreeMap::new())
}

/// Lines of `queue info` that only some queues have.
fn extra_lines(info: &Extended<QueueInfo>) -> Vec<String> {
    let mut lines: Vec<String> = info.queue().policies().iter().map(applied).collect();
    lines.extend(annotations::describe(&info.queue.annotations));
    let object = OwnerJson::of(&Stored::Queue(info.queue.name.clone()), &info.queue.annotations);
    lines.extend(object.iter().map(OwnerJson::hint));
    if !info.queue.owner.is_empty() {
        lines.push(format!("it is deleted with its owner {}", info.queue.owner));
    }
    if info.unseen > 0 {
        lines.push(format!("{} earlier messages are still being matched", thousands(info.unseen)));
    }
    if info.priorities.iter().any(|info| info.priority > 0) {
        let waits = |PriorityInfo { priority, oldest_age }: &PriorityInfo| {
            format!("priority {priority}: the next waits for {}", duration(millis(*oldest_age)))
        };
        lines.extend(info.priorities.iter().map(waits));
    }
    lines.extend(info.marks.iter().map(|mark| format!("mark {} at sequence {}", mark.name, mark.sequence)));
    lines.extend(consumers::last_consumer_line(info));
    lines.extend(info.extra.parts.map(|_| parts::text(info.parts())));
    lines
}

fn queue_json(queue: &Extended<Queue>) -> QueueJson {
    QueueJson {
        namespace: queue.namespace.clone(),
        name: queue.name.clone(),
        uid: queue.uid,
        shard: queue.shard,
        state: queue.state.clone(),
        version: queue.version,
        created_ms: print::unix_ms(queue.created),
        settings: SettingsJson::of(&reported_settings(queue)),
        policies: queue.policies().iter().map(AppliedJson::of).collect(),
        annotations: DeclaredAnnotations(queue.annotations.clone()),
        updated_ms: print::unix_ms(queue.updated),
        owner: queue.owner.clone(),
        object: OwnerJson::of(&Stored::Queue(queue.name.clone()), &queue.annotations),
    }
}

/// Scripts for version 0.1 read RabbitMQ's limits from `length_max` and `bytes_max`. From feature level 9 on,
/// the gateway sets these two to their highest values, and limits the ready messages.
fn reported_settings(queue: &Extended<Queue>) -> Extended<QueueSettings> {
    let mut settings = queue.settings();
    if queue.annotations.contains_key(RABBITMQ_ANNOTATION) {
        if settings.length_max == Some(UNLIMITED_LENGTH) {
            settings.base.length_max = queue.extra.ready_max.or(settings.length_max);
        }
        if settings.bytes_max == Some(UNLIMITED_BYTES) {
            settings.base.bytes_max = queue.extra.ready_bytes_max.or(settings.bytes_max);
        }
    }
    settings
}

fn info_json(info: &Extended<QueueInfo>) -> InfoJson {
    InfoJson {
        queue: queue_json(&info.queue()),
        ready: info.ready,
        leased: info.leased,
        delayed: info.delayed,
        parked: info.parked,
        leaving: info.leaving,
        bytes: info.bytes,
        groups: info.groups,
        oldest_age_ms: info.oldest_age.map(millis),
        next_sequence: info.next_sequence,
        producers: info.producers,
        sent_total: info.sent_total,
        acked_total: info.acked_total,
        delivered_total: info.delivered_total,
        redelivered_total: info.redelivered_total,
        expired_total: info.expired_total,
        dead_lettered_total: info.dead_lettered_total,
        dropped_total: info.dropped_total,
        leader_node: info.leader_node,
        unseen: info.unseen,
        marks: info.marks.iter().map(|mark| (mark.name.clone(), mark.sequence)).collect(),
        priorities: info.priorities.iter().map(priority_json).collect(),
        consumers: info.consumers.iter().map(ConsumerJson::of).collect(),
        last_consumer: info.last_consumer.as_ref().map(ConsumerJson::of),
        last_consumer_left_ms: info.last_consumer_left.map(print::unix_ms),
        parts: info.parts().iter().map(parts::json).collect(),
    }
}

fn priority_json(info: &PriorityInfo) -> PriorityJson {
    PriorityJson { priority: info.priority, oldest_age_ms: millis(info.oldest_age) }
}
