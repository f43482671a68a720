//! `DescribeConfigs`, `AlterConfigs` and `IncrementalAlterConfigs`.

use std::collections::BTreeSet;

use phalanx_gateway::LogLimit;
use phalanx_gateway::config::split_list;

use super::assignments::{USUAL_REPLICAS, replication_factor};
use super::config_resources::{self, BROKER, TOPIC};
use super::features::RELEASE;
use super::group_configs::{self, GROUP};
use super::repeated;
use crate::acl::operations::{ALTER_TOPIC_CONFIGS, READ_TOPIC_CONFIGS};
use crate::codec::ErrorCode;
use crate::codec::messages::*;
use crate::config::Settings;
use crate::connection::Session;
use crate::error::Refusal;
use crate::topics::configs::TopicConfigs;
use crate::topics::known::{self, KNOWN, ValueType};

const IN_SYNC: &str = "min.insync.replicas";
// Config sources.
const FROM_TOPIC: i8 = 1;
const FROM_BROKER: i8 = 4;
const FROM_DEFAULT: i8 = 5;
// Config operations of `IncrementalAlterConfigs`.
const SET: i8 = 0;
const DELETE: i8 = 1;
const APPEND: i8 = 2;
const SUBTRACT: i8 = 3;
/// Maximum resources in one request. The result for each takes a few kilobytes.
const RESOURCES_MAX: usize = 10_000;

pub(crate) async fn describe(session: &Session, request: DescribeConfigsRequest) -> DescribeConfigsResponse {
    let mut response = DescribeConfigsResponse::default();
    let factor = replication_factor(session).await;
    for DescribeConfigsResource { resource_type: kind, resource_name: name, configuration_keys: keys } in
        request.resources
    {
        let mut configs = Vec::new();
        let outcome = match kind {
            _ if response.results.len() >= RESOURCES_MAX => {
                Err(invalid("the request names too many resources"))
            }
            TOPIC => {
                let topic = session.topic_for(&READ_TOPIC_CONFIGS, &name, 0, None).await;
                topic.map(|topic| configs.extend(describe_topic(&topic.configs, factor)))
            }
            BROKER => {
                let allowed = config_resources::check_reads_broker(session, &name).await;
                // An empty name requests the dynamic cluster-wide defaults, and there are none.
                if allowed.is_ok() && !name.is_empty() {
                    configs = describe_broker(&session.gateway.settings, factor);
                }
                allowed
            }
            GROUP => group_configs::describe(session, &name, request.include_synonyms)
                .await
                .map(|all| configs = all),
            _ => Err(config_resources::decline(kind)),
        };
        if let Some(keys) = keys.filter(|keys| !keys.is_empty()) {
            configs.retain(|config| keys.contains(&config.name));
        }
        if !request.include_synonyms {
            configs.iter_mut().for_each(|config| config.synonyms.clear());
        }
        if !request.include_documentation {
            configs.iter_mut().for_each(|config| config.documentation = None);
        }
        let (error_code, error_message) = Refusal::split(outcome);
        response.results.push(DescribeConfigsResult {
            error_code,
            error_message,
            resource_type: kind,
            resource_name: name,
            configs,
        });
    }
    response
}

/// Describes the configs of a topic. `factor` is the cluster's replication factor.
pub(super) fn describe_topic(
    configs: &TopicConfigs,
    factor: usize,
) -> impl Iterator<Item = DescribeConfigsResourceResult> {
    let shown =
        KNOWN.iter().filter(|(name, ..)| !name.starts_with("internal.") || configs.given(name).is_some());
    shown.map(move |&(name, default, value_type, effect)| {
        let given = configs.given(name).map(str::to_owned);
        let (source, default) = match given {
            None => (FROM_DEFAULT, configs.get(name)),
            Some(_) if configs.is_inherited(name) => (FROM_BROKER, default),
            Some(_) => (FROM_TOPIC, default),
        };
        let default = if name == IN_SYNC { (factor / 2 + 1).to_string() } else { default.to_owned() };
        let synonym = |(value, source): (Option<String>, i8)| {
            let name = if source == FROM_TOPIC { name.to_owned() } else { known::broker_name(name)? };
            Some(DescribeConfigsSynonym { name, value: Some(value?), source })
        };
        let layers = [(given.clone(), source), (Some(default.clone()), FROM_DEFAULT)];
        DescribeConfigsResourceResult {
            name: name.to_owned(),
            value: given.or(Some(default)),
            is_default: source != FROM_TOPIC,
            config_source: source,
            synonyms: layers.into_iter().filter_map(synonym).collect(),
            documentation: Some(effect.text("Kafka")),
            config_type: value_type.code(),
            ..Default::default()
        }
    })
}

fn describe_broker(settings: &Settings, factor: usize) -> Vec<DescribeConfigsResourceResult> {
    let mut listeners = format!("INTERNAL://{}:{}", settings.host, settings.port);
    listeners.extend(settings.external.iter().map(|(host, port)| format!(",EXTERNAL://{host}:{port}")));
    let values = [
        ("advertised.listeners", listeners),
        ("auto.create.topics.enable", settings.creates_topics.to_string()),
        ("broker.id", settings.broker_id.to_string()),
        ("connections.max.idle.ms", settings.idle_timeout.as_millis().to_string()),
        ("default.replication.factor", factor.to_string()),
        ("delete.topic.enable", settings.deletes_topics.to_string()),
        ("errors.deadletterqueue.auto.create.topics.enable", settings.creates_dead_letter_topics.to_string()),
        ("errors.deadletterqueue.topic.name.prefix", settings.dead_letter_topic_prefix.clone()),
        (
            "group.consumer.heartbeat.interval.ms",
            settings.consumer_heartbeat_interval.as_millis().to_string(),
        ),
        ("group.consumer.assignors", settings.consumer_assignors.join(",")),
        ("group.consumer.migration.policy", settings.consumer_migration_policy.name().to_owned()),
        ("group.consumer.session.timeout.ms", settings.consumer_session_timeout.as_millis().to_string()),
        ("group.initial.rebalance.delay.ms", settings.initial_rebalance_delay.as_millis().to_string()),
        ("inter.broker.protocol.version", RELEASE.to_owned()),
        ("log.dirs", super::cluster::LOG_DIR.to_owned()),
        ("log.retention.check.interval.ms", settings.retention_check_interval_ms.to_string()),
        ("max.connections", settings.connections_max.to_string()),
        ("node.id", settings.broker_id.to_string()),
        ("num.partitions", settings.partitions.to_string()),
        ("offsets.retention.minutes", (settings.offsets_retention_ms / 60_000).to_string()),
        ("transaction.max.timeout.ms", settings.transaction_max_timeout_ms.to_string()),
        ("transactional.id.expiration.ms", settings.transactional_id_expiration_ms.to_string()),
    ];
    let describe = |(name, value): (&str, String)| DescribeConfigsResourceResult {
        name: name.to_owned(),
        config_type: type_of(name, &value).code(),
        synonyms: vec![DescribeConfigsSynonym {
            name: name.to_owned(),
            value: Some(value.clone()),
            source: FROM_BROKER,
        }],
        value: Some(value),
        read_only: true,
        config_source: FROM_BROKER,
        ..Default::default()
    };
    let of_groups =
        settings.groups.by_kafka_name().into_iter().map(|(name, value)| (name, value.to_string()));
    let defaults = settings.with_defaults(TopicConfigs::default());
    let of_topics = describe_topic(&defaults, factor).filter_map(|config| {
        Some(DescribeConfigsResourceResult {
            name: known::broker_name(&config.name)?,
            read_only: true,
            ..config
        })
    });
    values.into_iter().chain(of_groups).map(describe).chain(of_topics).collect()
}

/// The type that Kafka reports for this broker config.
fn type_of(name: &str, value: &str) -> ValueType {
    match name {
        "advertised.listeners" | "log.dirs" => ValueType::List(&[]),
        "connections.max.idle.ms" | "log.retention.check.interval.ms" => ValueType::Long(0),
        _ if value.parse::<bool>().is_ok() => ValueType::Boolean,
        _ if value.parse::<i32>().is_ok() => ValueType::Int(0, i32::MAX),
        _ => ValueType::OneOf(&[]),
    }
}

pub(crate) async fn replace(session: &Session, request: AlterConfigsRequest) -> AlterConfigsResponse {
    let mut response = AlterConfigsResponse::default();
    let only_validates = request.validate_only;
    let twice = repeated(
        request.resources.iter().map(|resource| (resource.resource_type, resource.resource_name.clone())),
    );
    for AlterConfigsResource { resource_type: kind, resource_name: name, configs } in request.resources {
        let values = configs.iter().map(|config| (&config.name, config.value.is_some()));
        let outcome = match (check_form(twice.contains(&(kind, name.clone())), values), kind) {
            (Err(refusal), _) => Err(refusal),
            (_, TOPIC) => {
                let edit =
                    |now: &TopicConfigs| replaced(now, &configs).map(|new| new.activated_if_repeated(now));
                alter(session, &name, only_validates, edit).await
            }
            (_, GROUP) => group_configs::replace(session, &name, configs, only_validates).await,
            (_, BROKER) => config_resources::alter_broker(session, &name, configs.is_empty()).await,
            _ => Err(config_resources::decline(kind)),
        };
        let (error_code, error_message) = Refusal::split(outcome);
        response.responses.push(AlterConfigsResourceResponse {
            error_code,
            error_message,
            resource_type: kind,
            resource_name: name,
        });
    }
    response
}

pub(crate) fn replaced(
    current: &TopicConfigs,
    values: &[CreatableTopicConfig],
) -> Result<TopicConfigs, Refusal> {
    let mut configs = current.only(|name| values.iter().any(|config| config.name == name));
    values.iter().try_for_each(|config| configs.set(&config.name, config.value.as_deref()))?;
    configs.keep_dormant(current);
    if current.is_compacted()
        && configs.given("cleanup.policy").is_none()
        && !current.is_inherited("cleanup.policy")
    {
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
    let only_validates = request.validate_only;
    let twice = repeated(
        request.resources.iter().map(|resource| (resource.resource_type, resource.resource_name.clone())),
    );
    for IncrementalAlterConfigsResource { resource_type: kind, resource_name: name, configs: changes } in
        request.resources
    {
        let edit = |current: &TopicConfigs| {
            let mut configs = current.clone();
            changes.iter().try_for_each(|change| apply(change, &mut configs))?;
            Ok(configs)
        };
        let only_deletes = changes.iter().all(|change| change.config_operation == DELETE);
        let values = changes
            .iter()
            .map(|change| (&change.name, change.value.is_some() || change.config_operation == DELETE));
        let outcome = match (check_form(twice.contains(&(kind, name.clone())), values), kind) {
            (Err(refusal), _) => Err(refusal),
            (_, TOPIC) => alter(session, &name, only_validates, edit).await,
            (_, GROUP) => group_configs::change(session, &name, &changes, only_validates).await,
            (_, BROKER) => config_resources::alter_broker(session, &name, only_deletes).await,
            _ => Err(config_resources::decline(kind)),
        };
        let (error_code, error_message) = Refusal::split(outcome);
        response.responses.push(AlterConfigsResourceResponse {
            error_code,
            error_message,
            resource_type: kind,
            resource_name: name,
        });
    }
    response
}

/// Rejects a duplicate resource, a duplicate config or a missing value. `values` has the name of each config,
/// and whether it has a value if it needs one.
fn check_form<'a>(
    is_named_twice: bool,
    values: impl Iterator<Item = (&'a String, bool)> + Clone,
) -> Result<(), Refusal> {
    if is_named_twice {
        Err(invalid("the request names this resource twice"))
    } else if let Some((name, _)) = values.clone().find(|(_, has_value)| !has_value) {
        Err(invalid(&format!("{name} needs a value")))
    } else if let Some((name, _)) = repeated(values).first() {
        Err(invalid(&format!("{name} is named twice")))
    } else {
        Ok(())
    }
}

fn apply(change: &AlterableConfig, configs: &mut TopicConfigs) -> Result<(), Refusal> {
    let value = change.value.as_deref();
    let is_list = known::find(&change.name)
        .is_some_and(|known| matches!(known.2, ValueType::List(_) | ValueType::Replicas));
    match change.config_operation {
        SET => configs.set(&change.name, value),
        DELETE => configs.set(&change.name, None),
        APPEND | SUBTRACT if is_list => {
            let given = split_list(value.unwrap_or_default());
            let mut words: Vec<&str> = split_list(configs.get(&change.name)).collect();
            if change.config_operation == APPEND {
                let mut present: BTreeSet<&str> = words.iter().copied().collect();
                words.extend(given.filter(|word| present.insert(word)));
            } else {
                let removed: BTreeSet<&str> = given.collect();
                words.retain(|word| !removed.contains(word));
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
    name: &str,
    only_validates: bool,
    edit: impl Fn(&TopicConfigs) -> Result<TopicConfigs, Refusal>,
) -> Result<(), Refusal> {
    let topic = session.topic_for(&ALTER_TOPIC_CONFIGS, name, 0, Some("kafka/AlterConfigs")).await?;
    let edited = edit(&topic.configs)?;
    // Tools clear throttles on every topic that they have looked at, including native topics.
    if topic.is_native && edited == topic.configs {
        return Ok(());
    }
    warn_of_unmet(session, name, &edited).await;
    let defaults = session.gateway.settings.with_defaults(TopicConfigs::default());
    let replace = |_: &mut i32, configs: &mut TopicConfigs| {
        edit(configs).map(|wanted| configs.change_to(wanted, &defaults))
    };
    session.gateway.topics.change(name, only_validates, replace).await
}

pub(super) fn configs_from(values: &[CreatableTopicConfig]) -> Result<TopicConfigs, Refusal> {
    let mut configs = TopicConfigs::default();
    for CreatableTopicConfig { name, value } in values {
        let missing = || Refusal::new(ErrorCode::InvalidConfig, format!("{name} needs a value"));
        configs.set(name, Some(value.as_deref().ok_or_else(missing)?))?;
    }
    Ok(configs)
}

/// Logs a warning for topic configs that are stored but have no effect. They are accepted because Kafka and
/// version 0.1 accept them.
pub(crate) async fn warn_of_unmet(session: &Session, topic: &str, configs: &TopicConfigs) {
    static IN_SYNC_LOG: LogLimit = LogLimit::new();
    static TIERS_LOG: LogLimit = LogLimit::new();
    let wanted: usize = configs.given(IN_SYNC).and_then(|value| value.parse().ok()).unwrap_or(0);
    let exceeds_majority_of = |replicas: usize| wanted > replicas / 2 + 1;
    if exceeds_majority_of(USUAL_REPLICAS)
        && exceeds_majority_of(replication_factor(session).await)
        && let Some(silent) = IN_SYNC_LOG.admit()
    {
        tracing::warn!(topic, wanted, silent, "min.insync.replicas is ignored: a majority acknowledges");
    }
    if configs.get("remote.storage.enable").eq_ignore_ascii_case("true")
        && let Some(silent) = TIERS_LOG.admit()
    {
        tracing::warn!(topic, silent, "remote.storage.enable is ignored: all records stay on the nodes");
    }
}

/// Checks that the caller may manage all partitions of a topic, and at least the first `partitions`.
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
