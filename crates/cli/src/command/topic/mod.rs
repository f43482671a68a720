//! `phalanx topic` and `phalanx subscription`. `phalanx queue` shows the messages of a subscription.

pub mod binding;
mod holders;
mod list;
mod offsets;
pub mod partitioned;
pub mod read_log;
mod resend;
mod search;
pub mod subscribe;
mod subscription;

use phalanx_client::{Client, Extended, QueueSettings, Topic, TopicInfo, TopicSettings};
use phalanx_formats::settings::settings_of;
use phalanx_gateway::objects::{Section, Stored};
use phalanx_operator::books::records_by_offsets;
use serde::Serialize;

use crate::annotations::{self, DeclaredAnnotations};
use crate::args::{CommonArgs, OutputFormat, TopicCommand};
use crate::command::queue::confirm;
use crate::command::{connect, departures, object, with_create_hint};
use crate::gateway_data::{OwnerJson, check_not_internal, check_not_part, rules_row};
use crate::resources::DELETED_PREFIX;
use crate::settings::SettingsJson;
use crate::terminal::messages::print;
use crate::terminal::output::{Failure, Outcome, duration, messages, millis, pairs, show, thousands};
use holders::{HolderJson, holders_among, holders_table};
pub use subscription::subscription;
use subscription::{SubscriptionJson, subscriptions_of, subscriptions_table};

/// A topic, as `--output json` shows it.
#[derive(Serialize)]
struct TopicJson {
    namespace: String,
    name: String,
    uid: u64,
    shard: u64,
    state: String,
    version: u64,
    created_ms: u64,
    settings: SettingsJson,
    annotations: DeclaredAnnotations,
    updated_ms: u64,
    object: Option<OwnerJson>,
}

#[derive(Serialize)]
struct InfoJson {
    #[serde(flatten)]
    topic: TopicJson,
    stored: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    records: Option<u64>,
    bytes: u64,
    oldest_age_ms: Option<u64>,
    first_sequence: u64,
    next_sequence: u64,
    producers: u64,
    published_total: u64,
    leader_node: u64,
    subscriptions: Vec<SubscriptionJson>,
    holders: Vec<HolderJson>,
}

/// Runs `phalanx topic ...`.
pub async fn topic(command: TopicCommand, common: &CommonArgs) -> Outcome {
    let client = connect(common).await?;
    let admin = client.admin();
    match command {
        TopicCommand::Create { name, colocate_with, settings, annotations } => {
            partitioned::check_name_is_free(&admin, &name).await?;
            let settings = settings.applied_to(Extended::default());
            let annotations = annotations.for_new();
            let topic = admin.extended().create_topic(&name, &colocate_with, settings, annotations).await?;
            show(common.output, &topic_json(&topic), || {
                format!("topic {} is on shard {}", topic.name, topic.shard)
            })
        }
        TopicCommand::List { internal } => list::run(&client, internal, common.output).await,
        TopicCommand::Info { name } => describe(&client, &name, common.output).await,
        TopicCommand::Update { name, settings, annotations } => {
            partitioned::check_has_native_settings(&admin, &name).await?;
            let before =
                admin.extended().topic_info(&name).await.map_err(with_create_hint("topic", &name))?.topic();
            let wanted = settings.applied_to(before.settings());
            let annotations = annotations.applied_to(&before.annotations);
            let topic =
                admin.extended().update_topic(&name, wanted, annotations, Some(before.version)).await?;
            show(common.output, &topic_json(&topic), || {
                format!("topic {} has settings version {}", topic.name, topic.version)
            })
        }
        TopicCommand::Search(args) => search::run(&client, args, common.output).await,
        TopicCommand::Resend { name, position, partition } => {
            resend::run(&client, &name, position, partition, common.output).await
        }
        TopicCommand::Read(args) => read_log::run(&client, args, common).await,
        TopicCommand::Offsets { name, since } => offsets::offsets(&client, &name, since, common.output).await,
        TopicCommand::Trim { name, before, yes, force } => {
            check_not_internal("topic", &name, force)?;
            offsets::trim(&client.with_guards(!force), &name, before, yes, common.output).await
        }
        TopicCommand::Latest { name, group, headers } => {
            offsets::latest(&client, &name, group, headers, common.output).await
        }
        TopicCommand::Delete { name, yes, force } => {
            check_not_internal("topic", &name, force)?;
            if name.starts_with(DELETED_PREFIX) && !force {
                let why =
                    format!("{name} holds the messages of standalone subscriptions; --force deletes them");
                return Err(Failure::new(why));
            }
            check_not_part(&admin, &Stored::Topic(name.clone()), force, yes).await?;
            let names = departures::names_of_topic(&admin, &name).await;
            delete(&client, &name, yes, force).await?;
            let result = (serde_json::json!({ "deleted": name }), format!("topic {name} is deleted"));
            departures::show_deleted(&admin, &names, result, common.output).await
        }
    }
}

async fn describe(client: &Client, name: &str, output: OutputFormat) -> Outcome {
    let admin = client.admin();
    match admin.extended().topic_info(name).await {
        Ok(found) => {
            // A message of a partition may be a batch. In a compacted one, offsets have gaps instead.
            let mut records = None;
            if !found.topic.settings.compact && read_log::partition_number(&admin, name).await.is_some() {
                records = match records_by_offsets(client.log(name).bounds().await?) {
                    None => admin.books(name).await.ok().map(|books| books.here),
                    count => count,
                };
            }
            let subscriptions = subscriptions_of(&admin, name).await?;
            let holders = holders_among(client, &subscriptions).await;
            info(&found, records, subscriptions, holders, output)
        }
        Err(error) => match object::instead_of_native(client, &[Section::Topics], name, &error).await? {
            Some(detail) => object::show_detail(client, &detail, output).await,
            None => Err(with_create_hint("topic", name)(error)),
        },
    }
}

async fn delete(client: &Client, name: &str, yes: bool, force: bool) -> Outcome {
    confirm(yes, &format!("Delete topic {name} with all its subscriptions and their messages?"))?;
    // `--yes` with the name of a partition is no accident.
    let is_forced = force || (yes && name.contains(phalanx_gateway::PART_MARK));
    let Err(error) = client.with_guards(!is_forced).admin().delete_topic(name).await else { return Ok(()) };
    let detail = object::instead_of_native(client, &[Section::Topics], name, &error).await?.ok_or(error)?;
    object::delete(client, &detail.object.id, yes).await
}

fn info(
    info: &Extended<TopicInfo>,
    records: Option<u64>,
    subscriptions: Vec<SubscriptionJson>,
    holders: Vec<HolderJson>,
    output: OutputFormat,
) -> Outcome {
    let topic = &info.topic();
    let json = InfoJson {
        topic: topic_json(topic),
        stored: info.stored,
        records,
        bytes: info.bytes,
        oldest_age_ms: info.oldest_age.map(millis),
        first_sequence: info.first_sequence,
        next_sequence: info.next_sequence,
        producers: info.producers,
        published_total: info.published_total,
        leader_node: info.leader_node,
        subscriptions,
        holders,
    };
    show(output, &json, || {
        let settings = &topic.settings();
        // The settings that only topics have are about retention, which has one line.
        let shared = settings_of::<TopicSettings>().filter(|setting| setting.is_of::<QueueSettings>());
        let lines: Vec<_> = shared.map(|setting| setting.info_line(setting.get(settings).as_ref())).collect();
        let records =
            records.map(|count| format!("{} records in {}", thousands(count), messages(info.stored)));
        let mut rows = vec![
            ("topic", format!("{}/{} ({})", topic.namespace, topic.name, topic.state)),
            ("shard", format!("{}, led by node {}", topic.shard, info.leader_node)),
            ("stored", records.unwrap_or_else(|| thousands(info.stored))),
            ("bytes", thousands(info.bytes)),
            ("oldest message", info.oldest_age.map_or("none".to_owned(), |age| duration(millis(age)))),
            ("sequences kept", sequences(info)),
            ("published", thousands(info.published_total)),
            ("producers", thousands(info.producers)),
            ("subscriptions", thousands(info.subscriptions)),
        ];
        rows.extend(lines.iter().map(|(label, value)| (label.as_str(), value.clone())));
        rows.push(("retained", retention(settings)));
        rows.extend(rules_row(topic.declaration()));
        let text = pairs(&rows);
        let mut text = [vec![text], annotations::describe(&topic.annotations)].concat().join("\n");
        if !json.subscriptions.is_empty() {
            text.push('\n');
            text.push_str(&subscriptions_table(&json.subscriptions, &topic.namespace));
        }
        if !json.holders.is_empty() {
            text.push_str("\n\n");
            text.push_str(&holders_table(&json.holders));
        }
        text
    })
}

fn sequences(info: &TopicInfo) -> String {
    if info.first_sequence >= info.next_sequence {
        return format!("none; the next one is {}", info.next_sequence);
    }
    format!("all from {} to {}", info.first_sequence, info.next_sequence - 1)
}

fn retention(settings: &Extended<TopicSettings>) -> String {
    let time = settings.retain.map(|span| format!("for {}", duration(millis(span))));
    let size = settings.retain_bytes.map(|bytes| format!("up to {} bytes", thousands(bytes)));
    let compact = settings.compact.then(|| "the newest of each key".to_owned());
    let extra = &settings.extra;
    let key_time = extra.key_ttl.map(|span| format!("keys for {}", duration(millis(span))));
    let key_size = extra.compacted_bytes.map(|bytes| format!("keys up to {} bytes", thousands(bytes)));
    let tombstones = extra.tombstone.map(|span| format!("tombstones for {}", duration(millis(span))));
    let parts: Vec<String> =
        [time, size, compact, key_time, key_size, tombstones].into_iter().flatten().collect();
    if parts.is_empty() { "only what is not settled".to_owned() } else { parts.join(", ") }
}

fn topic_json(topic: &Extended<Topic>) -> TopicJson {
    TopicJson {
        namespace: topic.namespace.clone(),
        name: topic.name.clone(),
        uid: topic.uid,
        shard: topic.shard,
        state: topic.state.clone(),
        version: topic.version,
        created_ms: print::unix_ms(topic.created),
        settings: SettingsJson::of(&topic.settings()),
        annotations: DeclaredAnnotations(topic.annotations.clone()),
        updated_ms: print::unix_ms(topic.updated),
        object: OwnerJson::of(&Stored::Topic(topic.name.clone()), &topic.annotations),
    }
}
