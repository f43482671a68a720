//! `phalanx subscription`.

use phalanx_client::{
    Admin, Annotations, Client, Error, Extended, Place, StandaloneSubscription, Subscription,
    SubscriptionSettings, SubscriptionStart, TopicName,
};
use phalanx_gateway::objects::Stored;
use phalanx_host::PROTOCOLS;
use phalanx_operator::replay_check::ReplayCheck;
use phalanx_operator::whole_topics::Coverage;
use serde::Serialize;

use super::partitioned::{
    PartitionedTopic, annotations_to_create, annotations_to_widen, has_child, note_replay,
};
use crate::annotations::DeclaredAnnotations;
use crate::args::{CommonArgs, OutputFormat, StandaloneArgs, SubscriptionCommand};
use crate::command::queue::confirm;
use crate::command::{connect, departures, object, with_create_hint};
use crate::gateway_data::check_not_part;
use crate::settings::SettingsJson;
use crate::terminal::messages::print;
use crate::terminal::output::{Failure, Outcome, show, table};

/// A subscription, as `--output json` shows it.
#[derive(Serialize)]
pub(super) struct SubscriptionJson {
    pub(super) namespace: String,
    topic: String,
    name: String,
    pub(super) queue: String,
    uid: u64,
    shard: u64,
    state: String,
    version: u64,
    created_ms: u64,
    #[serde(flatten)]
    settings: SettingsJson,
    annotations: DeclaredAnnotations,
    updated_ms: u64,
    /// The topic of a standalone subscription, unless that topic was deleted.
    #[serde(skip_serializing_if = "Option::is_none")]
    source: Option<SourceJson>,
    /// Pattern and filter, for the table.
    #[serde(skip)]
    conditions: [String; 2],
}

#[derive(Serialize)]
struct SourceJson {
    namespace: String,
    name: String,
}

/// What `create` gives a subscription.
struct NewSubscription {
    from: Option<Place>,
    settings: Extended<SubscriptionSettings>,
    annotations: Annotations,
    /// `None` unless the command has named a partitioned topic.
    coverage: Option<Coverage>,
}

impl SubscriptionJson {
    /// Whether the caller may not observe the subscription, in which case only its names are known.
    pub(super) fn is_hidden(&self) -> bool {
        self.state.is_empty()
    }
}

/// Runs `phalanx subscription ...`.
pub async fn subscription(mut command: SubscriptionCommand, common: &CommonArgs) -> Outcome {
    let client = connect(common).await?;
    let admin = client.admin();
    let topic_client = match &command {
        SubscriptionCommand::Create {
            standalone: StandaloneArgs { topic_namespace: Some(other), .. },
            ..
        } => client.in_namespace(other),
        _ => client.clone(),
    };
    let place = match &command {
        SubscriptionCommand::Create { from: place, .. } | SubscriptionCommand::Seek { place, .. } => {
            place.as_ref()
        }
        _ => None,
    };
    let replay = ReplayCheck::new(&topic_client, PROTOCOLS, place);
    let topic = topic_of(&mut command).clone();
    let Some(mut whole) = PartitionedTopic::find_unless_native(&topic_client.admin(), &topic).await? else {
        return run_in_topic(&client, command, None, &replay, common).await;
    };
    let existing = match &mut command {
        SubscriptionCommand::List { .. } => {
            let mut all = Vec::new();
            for (_, log) in &whole.partitions {
                all.extend(subscriptions_of(&admin, log).await?);
            }
            return list(&all, client.namespace(), &topic, common.output);
        }
        SubscriptionCommand::Create { standalone: StandaloneArgs { standalone: true, .. }, .. }
        | SubscriptionCommand::Seek { backlog_of: Some(_), .. } => {
            return Err(whole.needs_partition("a subscription reads only one"));
        }
        SubscriptionCommand::Create { from, .. } => {
            whole.check_place(from.as_ref())?;
            None
        }
        SubscriptionCommand::Seek { place, name, .. } => {
            whole.check_place(place.as_ref())?;
            Some(name.clone())
        }
        SubscriptionCommand::Delete { name, yes, .. } => {
            confirm(
                *yes,
                &format!("{whole}. Delete subscription {name} of each with all that waits for it?"),
            )?;
            *yes = true;
            Some(name.clone())
        }
        SubscriptionCommand::Mark { name, .. } | SubscriptionCommand::Update { name, .. } => {
            Some(name.clone())
        }
    };
    let run_in_partition = async |log: &str| {
        let mut command = command.clone();
        log.clone_into(topic_of(&mut command));
        run_in_topic(&client, command, Some(Coverage::WholeTopic), &replay, common).await
    };
    whole.for_each(&admin, existing.as_deref(), run_in_partition).await
}

fn topic_of(command: &mut SubscriptionCommand) -> &mut String {
    use SubscriptionCommand::*;
    match command {
        List { topic } => topic.get_or_insert_default(),
        Create { topic, .. }
        | Seek { topic, .. }
        | Mark { topic, .. }
        | Update { topic, .. }
        | Delete { topic, .. } => topic,
    }
}

async fn run_in_topic(
    client: &Client,
    command: SubscriptionCommand,
    coverage: Option<Coverage>,
    replay: &ReplayCheck,
    common: &CommonArgs,
) -> Outcome {
    let admin = client.admin();
    match command {
        SubscriptionCommand::Create { topic, name, from, standalone, settings, annotations } => {
            let settings = settings.applied_to(Extended::default());
            let new = NewSubscription { from, settings, annotations: annotations.for_new(), coverage };
            let made = Box::pin(create(&admin, (&topic, &name), new, standalone, replay)).await?;
            show(common.output, &made, || format!("{} is queue {}", title(&topic, &name), made.queue))
        }
        SubscriptionCommand::List { topic } => {
            let topic = topic.unwrap_or_default();
            match subscriptions_of(&admin, &topic).await {
                Ok(all) => list(&all, client.namespace(), &topic, common.output),
                Err(error) => {
                    object::list_children(client, "subscription", &topic, error, common.output).await
                }
            }
        }
        SubscriptionCommand::Update { topic, name, settings, annotations } => {
            let before = find(&admin, &topic, &name).await?;
            let wanted = settings.applied_to(before.settings());
            let annotations = annotations.applied_to(&before.annotations);
            let version = Some(before.version);
            let now =
                admin.extended().update_subscription(&topic, &name, wanted, annotations, version).await?;
            show(common.output, &subscription_json(&now), || {
                format!("{} has version {}", title(&topic, &name), now.version)
            })
        }
        SubscriptionCommand::Seek { topic, name, place, backlog_of } => {
            let sequence = match place {
                Some(place) => {
                    let sequence = admin.seek_subscription(&topic, &name, place).await?;
                    note_replay(replay.warning_for_seek(&topic, &name).await);
                    sequence
                }
                None => admin.seek_to_backlog_of(&topic, &name, &backlog_of.unwrap_or_default()).await?,
            };
            show(common.output, &serde_json::json!({ "sequence": sequence }), || {
                format!("{} goes on with sequence {sequence}", title(&topic, &name))
            })
        }
        SubscriptionCommand::Mark { topic, name, mark, remove } => {
            let sequence = if remove {
                admin.remove_mark(&topic, &name, &mark).await?
            } else {
                admin.mark_subscription(&topic, &name, &mark).await?
            };
            show(common.output, &serde_json::json!({ "mark": mark, "sequence": sequence }), || {
                let done = if remove { "was removed; it was" } else { "is" };
                format!("mark {mark} {done} at sequence {sequence}")
            })
        }
        SubscriptionCommand::Delete { topic, name, yes, force } => {
            check_not_part(&admin, &Stored::Subscription(format!("{topic}/{name}")), force, true).await?;
            confirm(yes, &format!("Delete {} with all that waits for it?", title(&topic, &name)))?;
            admin.delete_subscription(&topic, &name).await?;
            let document = serde_json::json!({ "deleted": name, "topic": topic });
            let result = (document, format!("{} is deleted", title(&topic, &name)));
            departures::show_deleted(&admin, &[format!("{topic}/{name}")], result, common.output).await
        }
    }
}

fn title(topic: &str, name: &str) -> String {
    if topic.is_empty() {
        format!("subscription /{name}")
    } else {
        format!("subscription {name} of topic {topic}")
    }
}

async fn create(
    admin: &Admin,
    (topic, name): (&str, &str),
    NewSubscription { from, settings, annotations, coverage }: NewSubscription,
    args: StandaloneArgs,
    replay: &ReplayCheck,
) -> Result<SubscriptionJson, Failure> {
    let parent = if args.standalone { "" } else { topic };
    let replays = from.is_some() && !has_child(admin, parent, Some(name)).await?;
    if args.standalone {
        let source = TopicName::new(args.topic_namespace.unwrap_or_default(), topic);
        let start = args.backlog_of.map(SubscriptionStart::BacklogOf).or(from.map(SubscriptionStart::At));
        let start = start.unwrap_or(SubscriptionStart::Latest);
        let made = admin.create_standalone_subscription(name, &source, settings, start, annotations).await?;
        if replays {
            note_replay(replay.warning(topic).await);
        }
        return Ok(standalone_json(made));
    }
    let existing = match coverage {
        Some(_) => admin.list_subscriptions(topic).await?.into_iter().find(|one| one.name == name),
        None => None,
    };
    let annotations =
        annotations_to_create(annotations, coverage, existing.as_ref().map(|one| &one.annotations));
    let made = admin.extended().create_subscription(topic, name, settings, from, annotations).await;
    let mut made = made.map_err(with_create_hint("topic", topic))?;
    if replays {
        note_replay(replay.warning(topic).await);
    }
    if let wider @ Some(_) = annotations_to_widen(coverage, &made.annotations) {
        made = admin
            .extended()
            .update_subscription(topic, name, made.settings(), wider, Some(made.version))
            .await?;
    }
    Ok(subscription_json(&made))
}

async fn find(admin: &Admin, topic: &str, name: &str) -> Result<Extended<Subscription>, Failure> {
    if topic.is_empty() {
        return Ok(admin.standalone_subscription(name).await?.subscription);
    }
    let all = admin.extended().list_subscriptions(topic).await.map_err(with_create_hint("topic", topic))?;
    let found = all.into_iter().find(|one| one.name == name);
    found.ok_or_else(|| Failure::new(format!("topic {topic} has no subscription {name}")))
}

fn list(all: &[SubscriptionJson], namespace: &str, topic: &str, output: OutputFormat) -> Outcome {
    show(output, &all, || {
        if all.is_empty() {
            let topic = if topic.is_empty() { "--standalone TOPIC" } else { topic };
            return format!("no subscriptions; `phalanx subscription create {topic} NAME` makes one");
        }
        subscriptions_table(all, namespace)
    })
}

/// All subscriptions of a topic; without one, the standalone ones of the namespace.
pub(super) async fn subscriptions_of(admin: &Admin, topic: &str) -> Result<Vec<SubscriptionJson>, Error> {
    let topic = Some(topic).filter(|topic| !topic.is_empty());
    let mut all = Vec::new();
    if let Some(topic) = topic {
        all.extend(admin.extended().list_subscriptions(topic).await?.iter().map(subscription_json));
    }
    all.extend(admin.list_standalone_subscriptions(topic).await?.into_iter().map(standalone_json));
    Ok(all)
}

/// The table of subscriptions. Names include their namespace unless it is `here`.
pub(super) fn subscriptions_table(all: &[SubscriptionJson], here: &str) -> String {
    let has_standalone = all.iter().any(|one| one.topic.is_empty());
    let located = |name: &str, namespace: &str| {
        if namespace == here { name.to_owned() } else { format!("{name} in {namespace}") }
    };
    let row = |one: &SubscriptionJson| {
        let unset = if one.is_hidden() { "" } else { "any" };
        let mut cells = vec![one.name.clone(), located(&one.queue, &one.namespace)];
        cells.extend(one.conditions.iter().map(|text| if text.is_empty() { unset } else { text }.to_owned()));
        cells.push(one.state.clone());
        cells.extend(has_standalone.then(|| match &one.source {
            Some(topic) => located(&topic.name, &topic.namespace),
            None if one.topic.is_empty() => "(deleted)".to_owned(),
            None => one.topic.clone(),
        }));
        cells
    };
    let mut head = vec!["subscription", "queue", "routing keys", "headers", "state"];
    head.extend(has_standalone.then_some("topic"));
    table(&head, all.iter().map(row).collect())
}

fn standalone_json(one: StandaloneSubscription) -> SubscriptionJson {
    let source = one.topic.map(|topic| SourceJson { namespace: topic.namespace, name: topic.name });
    SubscriptionJson { source, ..subscription_json(&one.subscription) }
}

fn subscription_json(one: &Extended<Subscription>) -> SubscriptionJson {
    SubscriptionJson {
        namespace: one.namespace.clone(),
        topic: one.topic.clone(),
        name: one.name.clone(),
        queue: one.queue.clone(),
        uid: one.uid,
        shard: one.shard,
        state: one.state.clone(),
        version: one.version,
        created_ms: print::unix_ms(one.created),
        settings: SettingsJson::of(&one.settings()),
        annotations: DeclaredAnnotations(one.annotations.clone()),
        updated_ms: print::unix_ms(one.updated),
        source: None,
        conditions: [one.settings.pattern.clone(), one.settings.filter.clone()],
    }
}
