//! The resource `GROUP` of `DescribeConfigs`, `AlterConfigs` and `IncrementalAlterConfigs`.

use phalanx_levels::Feature;

use crate::acl::operations::{ALTER_GROUP_CONFIGS, READ_GROUP_CONFIGS};
use crate::codec::ErrorCode;
use crate::codec::messages::*;
use crate::config::Settings;
use crate::connection::Session;
use crate::error::Refusal;
use crate::group_configs::GivenConfigs;
use crate::group_configs::known::{self, Known};

/// Kafka's config resource type `GROUP`.
pub(super) const GROUP: i8 = 32;
// Config sources.
const FROM_BROKER: i8 = 4;
const FROM_DEFAULT: i8 = 5;
const FROM_GROUP: i8 = 8;
// Config operations of `IncrementalAlterConfigs`.
const SET: i8 = 0;
const DELETE: i8 = 1;

pub(super) async fn describe(
    session: &Session,
    group: &str,
    with_synonyms: bool,
) -> Result<Vec<DescribeConfigsResourceResult>, Refusal> {
    session.check_group_operation(&READ_GROUP_CONFIGS, group, None).await?;
    check_named(group)?;
    let configs = &session.gateway.group_configs;
    let (given, _) = configs.read(group).await?;
    let describe = |(known, built_in): (&Known, Known)| {
        let own = given.get(known.name);
        let configured = Some(&known.default).filter(|value| **value != built_in.default);
        let layers = [
            (known.name.to_owned(), own, FROM_GROUP),
            (known.broker_name(), configured, FROM_BROKER),
            (known.broker_name(), Some(&built_in.default), FROM_DEFAULT),
        ];
        let synonyms: Vec<DescribeConfigsSynonym> = layers
            .into_iter()
            .filter_map(|(name, value, source)| {
                Some(DescribeConfigsSynonym { name, value: Some(value?.clone()), source })
            })
            .collect();
        (own.is_some() || !known.is_internal).then(|| DescribeConfigsResourceResult {
            name: known.name.to_owned(),
            value: Some(own.unwrap_or(&known.default).clone()),
            is_default: own.is_none(),
            config_source: synonyms.first().map_or(FROM_DEFAULT, |first| first.source),
            synonyms: if with_synonyms { synonyms } else { Vec::new() },
            config_type: known.value_type.code(),
            ..Default::default()
        })
    };
    Ok(configs.known.iter().zip(known::all(&Settings::default())).filter_map(describe).collect())
}

pub(super) async fn replace(
    session: &Session,
    group: &str,
    values: Vec<CreatableTopicConfig>,
    only_validates: bool,
) -> Result<(), Refusal> {
    let set = |CreatableTopicConfig { name, value }| AlterableConfig { name, config_operation: SET, value };
    let changes: Vec<AlterableConfig> = values.into_iter().map(set).collect();
    let edit = |given: &mut GivenConfigs| {
        given.clear();
        apply(&changes, given)
    };
    alter(session, group, only_validates, edit).await
}

pub(super) async fn change(
    session: &Session,
    group: &str,
    changes: &[AlterableConfig],
    only_validates: bool,
) -> Result<(), Refusal> {
    alter(session, group, only_validates, |given| apply(changes, given)).await
}

async fn alter(
    session: &Session,
    name: &str,
    only_validates: bool,
    edit: impl Fn(&mut GivenConfigs) -> Result<(), Refusal>,
) -> Result<(), Refusal> {
    session.check_group_operation(&ALTER_GROUP_CONFIGS, name, Some("kafka/AlterConfigs")).await?;
    check_named(name)?;
    if !session.gateway.features.has(Feature::GroupConfigs) {
        return Err(invalid("settings of groups need feature level 10: run `phalanx cluster upgrade`"));
    }
    session.gateway.group_configs.change(name, only_validates, edit).await
}

fn apply(changes: &[AlterableConfig], given: &mut GivenConfigs) -> Result<(), Refusal> {
    for AlterableConfig { name, config_operation: operation, value } in changes {
        match (*operation, value) {
            (DELETE, _) => given.remove(name),
            (SET, Some(value)) => given.insert(name.clone(), value.clone()),
            // Kafka supports `APPEND` and `SUBTRACT` for no group config.
            _ => {
                let message = format!("this operation is not possible on {name}");
                return Err(Refusal::new(ErrorCode::InvalidConfig, message));
            }
        };
    }
    Ok(())
}

fn check_named(group: &str) -> Result<(), Refusal> {
    if group.is_empty() { Err(invalid("the id of the group is empty")) } else { Ok(()) }
}

fn invalid(why: impl Into<String>) -> Refusal {
    Refusal::new(ErrorCode::InvalidRequest, why)
}
