//! `DescribeConfigs`, `AlterConfigs` and `IncrementalAlterConfigs`.

use super::group_configs::{self, GROUP};
use super::metadata::REPLICAS_MAX;
use crate::codec::ErrorCode;
use crate::codec::messages::*;
use crate::config::Settings;
use crate::connection::Session;
use crate::error::Refusal;
use crate::topics::configs::TopicConfigs;
use crate::topics::known::{self, KNOWN, ValueType};

pub(crate) const IN_SYNC: &str = "min.insync.replicas";
// Kinds of resources.
const TOPIC: i8 = 2;
const BROKER: i8 = 4;
// Where a value comes from.
const FROM_TOPIC: i8 = 1;
const FROM_BROKER: i8 = 4;
const FROM_DEFAULT: i8 = 5;
// Operations on a setting.
const SET: i8 = 0;
const DELETE: i8 = 1;
const APPEND: i8 = 2;
const SUBTRACT: i8 = 3;
/// Most resources of one request: the answer for each has some kilobytes.
const RESOURCES_MAX: usize = 10_000;

pub(crate) async fn describe(session: &Session, request: DescribeConfigsRequest) -> DescribeConfigsResponse {
    let mut response = DescribeConfigsResponse::default();
    for ConfigQuery { kind, name, keys } in request.resources {
        let mut configs = Vec::new();
        let outcome = match kind {
            _ if response.resources.len() >= RESOURCES_MAX => {
                Err(invalid("the request names too many resources"))
            }
            TOPIC => {
                let topic = session.if_visible(&name, session.gateway.topics.read(&name).await);
                topic.map(|topic| configs.extend(describe_topic(&topic.configs)))
            }
            // Without a name: what was changed for all brokers while they ran, which is nothing.
            BROKER if name.is_empty() => Ok(()),
            BROKER => {
                configs = describe_broker(&session.gateway.settings);
                Ok(())
            }
            GROUP => {
                group_configs::describe(session, &name, request.with_synonyms).await.map(|all| configs = all)
            }
            _ => Err(invalid("only topics, groups and brokers have settings")),
        };
        if let Some(keys) = keys.filter(|keys| !keys.is_empty()) {
            configs.retain(|config| keys.contains(&config.name));
        }
        if !request.with_documentation {
            configs.iter_mut().for_each(|config| config.documentation = None);
        }
        let (error, message) = Refusal::split(outcome);
        response.resources.push(DescribedResource { error, message, kind, name, configs });
    }
    response
}

pub(super) fn describe_topic(configs: &TopicConfigs) -> impl Iterator<Item = DescribedConfig> {
    KNOWN.iter().map(|(name, _, value_type, effect)| DescribedConfig {
        name: (*name).to_owned(),
        value: Some(configs.get(name).to_owned()),
        is_default: configs.given(name).is_none() || configs.is_inherited(name),
        source: match configs.given(name) {
            None => FROM_DEFAULT,
            Some(_) if configs.is_inherited(name) => FROM_BROKER,
            Some(_) => FROM_TOPIC,
        },
        documentation: Some(effect.text("Kafka")),
        value_type: value_type.code(),
        ..Default::default()
    })
}

fn describe_broker(settings: &Settings) -> Vec<DescribedConfig> {
    let defaults = settings.with_defaults(TopicConfigs::default());
    let default = |name| defaults.get(name).to_owned();
    let mut listeners = format!("INTERNAL://{}:{}", settings.host, settings.port);
    listeners.extend(settings.external.iter().map(|(host, port)| format!(",EXTERNAL://{host}:{port}")));
    let values = [
        ("advertised.listeners", listeners),
        ("auto.create.topics.enable", settings.creates_topics.to_string()),
        ("broker.id", settings.broker_id.to_string()),
        ("default.replication.factor", REPLICAS_MAX.to_string()),
        ("delete.topic.enable", true.to_string()),
        (
            "group.consumer.heartbeat.interval.ms",
            settings.consumer_heartbeat_interval.as_millis().to_string(),
        ),
        ("group.consumer.assignors", settings.consumer_assignors.join(",")),
        ("group.consumer.migration.policy", settings.consumer_migration_policy.name().to_owned()),
        ("group.consumer.session.timeout.ms", settings.consumer_session_timeout.as_millis().to_string()),
        ("group.initial.rebalance.delay.ms", settings.initial_rebalance_delay.as_millis().to_string()),
        ("log.cleanup.policy", default("cleanup.policy")),
        ("log.retention.bytes", default("retention.bytes")),
        ("log.retention.ms", default("retention.ms")),
        ("message.max.bytes", default("max.message.bytes")),
        ("min.insync.replicas", default("min.insync.replicas")),
        ("num.partitions", settings.partitions.to_string()),
        ("offsets.retention.minutes", (settings.offsets_retention_ms / 60_000).to_string()),
        ("transaction.max.timeout.ms", settings.transaction_max_timeout_ms.to_string()),
        ("transactional.id.expiration.ms", settings.transactional_id_expiration_ms.to_string()),
    ];
    let describe = |(name, value): (&str, String)| DescribedConfig {
        name: name.to_owned(),
        value: Some(value),
        is_read_only: true,
        source: FROM_BROKER,
        value_type: ValueType::OneOf(&[]).code(),
        ..Default::default()
    };
    let of_groups =
        settings.groups.by_kafka_name().into_iter().map(|(name, value)| (name, value.to_string()));
    values.into_iter().chain(of_groups).map(describe).collect()
}

pub(crate) async fn replace(session: &Session, request: AlterConfigsRequest) -> AlterConfigsResponse {
    let mut response = AlterConfigsResponse::default();
    for ReplacedConfigs { kind, name, configs } in request.resources {
        if kind == GROUP {
            response
                .resources
                .push(group_configs::replace(session, name, configs, request.only_validates).await);
            continue;
        }
        response
            .resources
            .push(alter(session, kind, name, request.only_validates, |now| replaced(now, &configs)).await);
    }
    response
}

pub(crate) fn replaced(current: &TopicConfigs, values: &[ConfigValue]) -> Result<TopicConfigs, Refusal> {
    let mut configs = current.only(|name| values.iter().any(|config| config.name == name));
    values.iter().try_for_each(|config| configs.set(&config.name, config.value.as_deref()))?;
    if current.is_compacted() && configs.given("cleanup.policy").is_none() {
        let message = "cleanup.policy must be given for a compacted topic: its default deletes old keys";
        return Err(Refusal::new(ErrorCode::InvalidConfig, message));
    }
    Ok(configs)
}

pub(crate) async fn change(
    session: &Session,
    request: IncrementalAlterConfigsRequest,
) -> AlterConfigsResponse {
    let mut response = AlterConfigsResponse::default();
    for ChangedConfigs { kind, name, configs: changes } in request.resources {
        if kind == GROUP {
            response
                .resources
                .push(group_configs::change(session, name, &changes, request.only_validates).await);
            continue;
        }
        let edit = |current: &TopicConfigs| {
            let mut configs = current.clone();
            changes.iter().try_for_each(|change| apply(change, &mut configs))?;
            Ok(configs)
        };
        response.resources.push(alter(session, kind, name, request.only_validates, edit).await);
    }
    response
}

fn apply(change: &ConfigChange, configs: &mut TopicConfigs) -> Result<(), Refusal> {
    let value = change.value.as_deref();
    let is_list = known::find(&change.name).is_some_and(|known| matches!(known.2, ValueType::List(_)));
    match change.operation {
        SET => configs.set(&change.name, value),
        DELETE => configs.set(&change.name, None),
        APPEND | SUBTRACT if is_list => {
            let given: Vec<&str> = value.unwrap_or_default().split(',').map(str::trim).collect();
            let current = configs.get(&change.name).split(',').map(str::trim);
            let mut words: Vec<&str> =
                current.filter(|word| !word.is_empty() && !given.contains(word)).collect();
            if change.operation == APPEND {
                words.extend(given);
            }
            let list = words.join(",");
            configs.set(&change.name, Some(&list))
        }
        _ => Err(Refusal::new(
            ErrorCode::InvalidConfig,
            format!("this operation is not possible on {}", change.name),
        )),
    }
}

async fn alter(
    session: &Session,
    kind: i8,
    name: String,
    only_validates: bool,
    edit: impl Fn(&TopicConfigs) -> Result<TopicConfigs, Refusal>,
) -> AlteredResource {
    let altered = async {
        if kind != TOPIC {
            return Err(invalid("only topics can be changed: the rest is in the configuration of the nodes"));
        }
        check_manages(session, &name, 0, "kafka/AlterConfigs").await?;
        let current = &session.topic(&name).await?.configs;
        let edited = edit(current)?;
        check_in_sync(session, edited.given(IN_SYNC).filter(|value| *value != current.get(IN_SYNC))).await?;
        let defaults = session.gateway.settings.with_defaults(TopicConfigs::default());
        let replace = |_: &mut i32, configs: &mut TopicConfigs| {
            edit(configs).map(|wanted| configs.change_to(wanted, &defaults))
        };
        session.gateway.topics.change(&name, only_validates, replace).await
    };
    let (error, message) = Refusal::split(altered.await);
    AlteredResource { error, message, kind, name }
}

pub(super) fn configs_from(values: &[ConfigValue]) -> Result<TopicConfigs, Refusal> {
    let mut configs = TopicConfigs::default();
    values.iter().try_for_each(|config| configs.set(&config.name, config.value.as_deref()))?;
    Ok(configs)
}

/// A record is acknowledged when a majority has it, so more cannot be promised.
pub(crate) async fn check_in_sync(session: &Session, value: Option<&str>) -> Result<(), Refusal> {
    let wanted: usize = value.and_then(|value| value.parse().ok()).unwrap_or(0);
    let exceeds_majority_of = |replicas: usize| wanted > replicas / 2 + 1;
    if exceeds_majority_of(REPLICAS_MAX) && exceeds_majority_of(replica_count(session).await?) {
        let message =
            format!("{IN_SYNC}: a record is acknowledged by a majority, which is less than {wanted}");
        return Err(Refusal::new(ErrorCode::InvalidConfig, message));
    }
    Ok(())
}

/// The replicas that each shard has at least. Up to [`REPLICAS_MAX`] are not checked, so that the usual
/// settings of production work on a developer's one node.
pub(super) async fn replica_count(session: &Session) -> Result<usize, Refusal> {
    let groups = session.gateway.own.admin().status().await?.groups;
    Ok(groups.iter().map(|group| group.voter_nodes.len()).filter(|count| *count > 0).min().unwrap_or(0))
}

/// Checks that the caller may manage all partitions of a topic, and at least so many.
pub(crate) async fn check_manages(
    session: &Session,
    name: &str,
    partitions: i32,
    operation: &'static str,
) -> Result<(), Refusal> {
    let topic = session.if_visible(name, session.gateway.topics.read(name).await)?;
    session.check_manages(
        (0..partitions.max(topic.partitions).max(1)).map(|index| topic.log_name(index)),
        operation,
    )
}

fn invalid(why: &str) -> Refusal {
    Refusal::new(ErrorCode::InvalidRequest, why)
}
