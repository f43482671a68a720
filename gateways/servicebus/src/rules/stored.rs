//! The annotation and the filter that a subscription has for its rules.

use std::collections::BTreeSet;
use std::io::{self, Read as _};

use flate2::bufread::{GzDecoder, GzEncoder};
use flate2::{Compression, Crc};
use phalanx_client::{Annotations, Extended, SubscriptionSettings};
use phalanx_gateway_amqp10_kit::sql::USE_DOUBLES;
use phalanx_levels::Feature;
use serde::{Deserialize, Serialize};

use super::{DEFAULT_NAME, Rule, RuleFilter, epoch_ms};
use crate::entity::{EngineSettings, Entity, Properties};
use crate::{Condition, Error, Scope};

/// [`StoredRules`] as JSON in gzip. Frameworks make a rule for each type of event, and these are much alike.
const ANNOTATION: &str = "servicebus.rules";
/// The option of a filter for `DeadLetteringOnFilterEvaluationExceptions`.
const USE_DEAD_LETTERS: &str = "use dead_letters; ";

const RULES_MAX: usize = 2_000;
/// Most rules with actions, chosen so that the copies of a 1 MiB message fit the limit of one publish.
const ACTION_RULES_MAX: usize = 100;
/// Size limit of the rules' annotation. The rest of the 64 KiB for annotations is for the subscription's
/// properties.
const ANNOTATION_BYTES_MAX: usize = 56 * 1024;
const JSON_BYTES_MAX: usize = 1024 * 1024;
/// The limit of Phalanx.
pub(super) const FILTER_BYTES_MAX: usize = 256 * 1024;

#[derive(Serialize, Deserialize)]
struct StoredRules {
    /// Tells whether somebody has replaced the filter through another protocol.
    filter_crc32: u32,
    rules: Vec<Rule>,
}

fn without_options(mut filter: &str) -> &str {
    while let Some(rest) = filter.strip_prefix(USE_DOUBLES).or_else(|| filter.strip_prefix(USE_DEAD_LETTERS))
    {
        filter = rest;
    }
    filter
}

/// Options do not count, because the catalog adds them in an upgrade.
fn crc32(filter: &str) -> u32 {
    let mut crc = Crc::new();
    crc.update(without_options(filter).as_bytes());
    crc.sum()
}

fn check_quota(used: usize, max: usize, unit: &str) -> Result<(), Error> {
    if used <= max {
        return Ok(());
    }
    let description = format!("The rules of a subscription are limited to {max} {unit}.");
    Err(Error::new(Condition::ResourceLimitExceeded, description))
}

pub(super) fn settings_of(entity: &Entity) -> Result<&Extended<SubscriptionSettings>, Error> {
    match &entity.settings {
        EngineSettings::Subscription(settings) if entity.topic_and_subscription().is_some() => Ok(settings),
        _ => Err(Error::not_allowed(format!("A {} has no rules.", entity.kind.noun()))),
    }
}

/// The rules of a subscription, by name.
pub(crate) fn list(entity: &Entity) -> Result<Vec<Rule>, Error> {
    Ok(load(&settings_of(entity)?.base.filter, &entity.annotations, epoch_ms(entity.created)))
}

/// The filter is the truth. If the annotation does not describe it, it is the only rule.
pub(super) fn load(filter: &str, annotations: &Annotations, created_ms: u64) -> Vec<Rule> {
    let stored = annotations.get(ANNOTATION).and_then(|annotation| decode(annotation).ok());
    if let Some(stored) = stored.filter(|stored| stored.filter_crc32 == crc32(filter)) {
        return stored.rules;
    }
    let filter = if filter.is_empty() { RuleFilter::True } else { RuleFilter::Native(filter.to_owned()) };
    vec![Rule { name: DEFAULT_NAME.to_owned(), created_ms, filter, action: None }]
}

/// Whether a filter that [`store`] has returned may have an action. One of another protocol may.
pub(crate) fn may_have_action(filter: &str, annotations: &Annotations) -> bool {
    let rules = load(filter, annotations, 0);
    rules.iter().any(|rule| rule.has_action() || matches!(rule.filter, RuleFilter::Native(_)))
}

fn decode(annotation: &[u8]) -> io::Result<StoredRules> {
    let mut json = Vec::new();
    GzDecoder::new(annotation).take(JSON_BYTES_MAX as u64).read_to_end(&mut json)?;
    Ok(serde_json::from_slice(&json)?)
}

/// Puts the rules into the annotations, and returns the filter that goes with them.
pub(crate) fn store(rules: &[Rule], annotations: &mut Annotations) -> Result<String, Error> {
    check_quota(rules.len(), RULES_MAX, "rules")?;
    let action_count = rules.iter().filter(|rule| rule.action.is_some()).count();
    check_quota(action_count, ACTION_RULES_MAX, "rules with an action")?;
    let mut names = BTreeSet::new();
    if let Some(second) = rules.iter().find(|rule| !names.insert(rule.name.to_lowercase())) {
        let description = format!("The messaging entity '{}' already exists.", second.name);
        return Err(Error::new(Condition::EntityAlreadyExists, description));
    }
    let mut rules = rules.to_vec();
    rules.sort_by_cached_key(|rule| rule.name.to_lowercase());
    let filter = filter_of(&rules)?;
    let json = serde_json::to_vec(&StoredRules { filter_crc32: crc32(&filter), rules })
        .expect("all keys are strings");
    check_quota(json.len(), JSON_BYTES_MAX, "bytes")?;
    let mut annotation = Vec::new();
    GzEncoder::new(&json[..], Compression::new(3)).read_to_end(&mut annotation).expect("both are in memory");
    check_quota(annotation.len(), ANNOTATION_BYTES_MAX, "bytes when they are compressed")?;
    annotations.insert(ANNOTATION.to_owned(), annotation.into());
    Ok(filter)
}

/// Gives a filter the options that its SQL needs. Call it after each change of rules or properties.
pub(crate) fn set_options(
    scope: &Scope,
    filter: &mut String,
    annotations: &Annotations,
    properties: &Properties,
) {
    let rules = load(filter, annotations, 0);
    let is_native = matches!(&rules[..], [Rule { filter: RuleFilter::Native(_), .. }]);
    if filter.is_empty() || is_native || !scope.state.features.has(Feature::FilterOptions) {
        return;
    }
    let has_sql = can_fail(&rules);
    *filter = without_options(filter).to_owned();
    if has_sql && properties.dead_letter_on_filter_error {
        filter.insert_str(0, USE_DEAD_LETTERS);
    }
    if has_sql {
        filter.insert_str(0, USE_DOUBLES);
    }
}

/// Whether a rule can fail, and the filter would then make no dead letter.
pub(crate) fn fails_silently(filter: &str, annotations: &Annotations) -> bool {
    !filter.is_empty() && !filter.contains(USE_DEAD_LETTERS) && can_fail(&load(filter, annotations, 0))
}

/// Frameworks keep `1=0` beside their correlation filters, which cannot fail in Azure.
fn can_fail(rules: &[Rule]) -> bool {
    rules.iter().any(|rule| {
        rule.action.is_some()
            || (matches!(rule.filter, RuleFilter::Sql(_))
                && rule.condition().is_ok_and(|text| text != "1 = 0"))
    })
}

/// All rules without an action give one message together, and each other rule gives a copy.
fn filter_of(rules: &[Rule]) -> Result<String, Error> {
    let mut conditions = Vec::new();
    let mut native = None;
    let mut copies = String::new();
    let mut bytes = 0;
    for rule in rules {
        let condition = rule.condition()?;
        let actions = rule.actions()?;
        bytes += "; copy if  ".len() + condition.len() + actions.as_ref().map_or(0, String::len);
        check_quota(bytes, FILTER_BYTES_MAX, "bytes when they are translated")?;
        match (actions, &rule.filter) {
            (Some(actions), _) => copies.extend(["; copy if ", &condition, " ", &actions]),
            (None, RuleFilter::Native(_)) if rules.len() > 1 => {
                native = Some(without_options(&condition).to_owned());
            }
            (None, RuleFilter::Native(_)) => native = Some(condition),
            // Frameworks have this as their default rule. It would keep the others out of the topic's index.
            (None, _) if condition == "1 = 0" => {}
            (None, _) => conditions.push(condition),
        }
    }
    // Rules beside a true one stay in the filter, so that the engine refuses a bad one when it is added.
    let takes_all = matches!(&conditions[..], [only] if only == "true" || only == "1 = 1");
    if takes_all && copies.is_empty() && native.is_none() {
        return Ok(String::new());
    }
    // Last, because it may end with `copy` clauses of its own.
    conditions.extend(native);
    let first = if conditions.is_empty() { "false".to_owned() } else { conditions.join(" or ") };
    Ok(first + copies.as_str())
}
