//! The filters of a source. Clients do not check which filters the `attach` response confirms, so an unknown
//! filter is rejected.

use phalanx_amqp10_wire::{Map, Source, Value};
use phalanx_gateway_amqp10_kit::sql::{USE_JAVA_NUMBERS, jms};
use phalanx_levels::Feature;

use crate::{Condition, Error, Scope};

const NO_LOCAL_CODE: u64 = 0x468C_0000_0003;
const SELECTOR_CODE: u64 = 0x468C_0000_0004;
const NO_LOCAL_KEY: &str = "no-local";
const SELECTOR_KEY: &str = "jms-selector";

#[derive(Clone, Default)]
pub(crate) struct Filters {
    /// The selector as the client wrote it, or empty if there is none.
    pub(crate) selector: String,
    pub(crate) no_local: bool,
}

#[derive(PartialEq)]
enum FilterKind {
    Selector,
    NoLocal,
}

impl Filters {
    pub(crate) fn of(source: &Source) -> Result<Self, Error> {
        let mut filters = Self::default();
        for (key, value) in source.filter.iter() {
            match (kind_of(key, value), value.undescribed()) {
                (Some(FilterKind::NoLocal), flag) => filters.no_local = flag.as_bool() != Some(false),
                (Some(FilterKind::Selector), Value::Null) => {}
                (Some(FilterKind::Selector), text) => {
                    let text = text.as_str().filter(|_| filters.selector.is_empty());
                    let text =
                        text.ok_or_else(|| Error::argument("A link takes one selector, as a string."))?;
                    text.trim().clone_into(&mut filters.selector);
                }
                (None, _) => {
                    let name = key.as_str().unwrap_or_default();
                    let why = format!("The filter '{name}' is not supported. Use a JMS selector.");
                    return Err(Error::new(Condition::NotImplemented, why));
                }
            }
        }
        Ok(filters)
    }

    /// The selector in the filter language of Phalanx: the options that it needs, and its condition.
    /// `source` is the queue or topic, if that is known.
    pub(crate) async fn translated(
        &self,
        scope: &Scope,
        source: Option<&str>,
    ) -> Result<(&'static str, String), Error> {
        let is_entity = match source.filter(|_| self.tests_priority()) {
            Some(name) => {
                scope.connection.service_bus.is_some()
                    || Box::pin(scope.state.names.service_bus_entity(&scope.namespace, name)).await?.is_some()
            }
            None => false,
        };
        self.translate(scope, is_entity)
    }

    /// Like [`Self::translated`]. With `has_priority_header`, a message may have its priority in a header.
    pub(crate) fn translate(
        &self,
        scope: &Scope,
        has_priority_header: bool,
    ) -> Result<(&'static str, String), Error> {
        let has_options = !self.selector.is_empty() && scope.state.features.has(Feature::FilterOptions);
        let translate = if has_priority_header && self.tests_priority() {
            jms::translate_for_entity
        } else {
            jms::translate
        };
        let condition = translate(&self.selector, has_options)
            .map_err(|why| Error::argument(format!("Invalid selector: {why}.")))?;
        Ok((if has_options { USE_JAVA_NUMBERS } else { "" }, condition))
    }

    fn tests_priority(&self) -> bool {
        self.selector.contains("JMSPriority")
    }

    pub(crate) fn to_map(&self) -> Map {
        let mut map = Map::new();
        if !self.selector.is_empty() {
            map.push(Value::symbol(SELECTOR_KEY), Value::described(SELECTOR_CODE, self.selector.as_str()));
        }
        if self.no_local {
            map.push(Value::symbol(NO_LOCAL_KEY), Value::described(NO_LOCAL_CODE, Value::List(Vec::new())));
        }
        map
    }
}

/// JMS defines `noLocal` for topics only, and lets programs pass it for any destination.
pub(crate) fn decline_no_local(answer: &mut Source) {
    answer.filter.0.retain(|(key, value)| kind_of(key, value) != Some(FilterKind::NoLocal));
}

/// The key is the client's choice. It counts only if the value has no descriptor.
/// Whether a filter is a JMS selector that is not empty.
pub(crate) fn is_selector(key: &Value, value: &Value) -> bool {
    kind_of(key, value) == Some(FilterKind::Selector)
        && value.undescribed().as_str().is_some_and(|text| !text.trim().is_empty())
}

fn kind_of(key: &Value, value: &Value) -> Option<FilterKind> {
    let name = value.as_described().map_or(key, |described| &described.descriptor);
    match (name.as_u64(), name.as_str()) {
        (Some(SELECTOR_CODE), _)
        | (_, Some("apache.org:selector-filter:string" | "selector" | SELECTOR_KEY)) => {
            Some(FilterKind::Selector)
        }
        (Some(NO_LOCAL_CODE), _) | (_, Some("apache.org:no-local-filter:list" | NO_LOCAL_KEY)) => {
            Some(FilterKind::NoLocal)
        }
        _ => None,
    }
}
