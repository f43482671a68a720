//! `RuleDescription` of the administration API.

use super::management::COMPATIBILITY_LEVEL;
use super::value::{TypedValue, time_text};
use super::{CORRELATION_FIELDS, DEFAULT_NAME, NamedValues, Rule, RuleFilter, Sql};
use crate::Error;
use crate::xml::Element;

const XML_SCHEMA: &str = "http://www.w3.org/2001/XMLSchema";
const DOTNET_SCHEMA: &str = "http://schemas.microsoft.com/2003/10/Serialization/";

impl Rule {
    /// `name` is the one in the request's path, if that has one.
    pub(crate) fn from_xml(name: Option<&str>, description: &Element) -> Result<Self, Error> {
        let own_name = description.child_text("Name").filter(|name| !name.is_empty());
        let filter = description.child("Filter").map_or(Ok(RuleFilter::True), read_filter)?;
        let action = description.child("Action").map_or(Ok(None), read_action)?;
        Self::new(name.or(own_name).unwrap_or(DEFAULT_NAME), filter, action)
    }

    /// The caller declares the default namespace and the prefix `i`.
    pub(crate) fn to_xml(&self) -> Element {
        let filter = |type_name| Element::new("Filter").with_attribute("i:type", type_name);
        let filter = match &self.filter {
            RuleFilter::True => with_sql(filter("TrueFilter"), &Sql::new("1=1")),
            RuleFilter::False => with_sql(filter("FalseFilter"), &Sql::new("1=0")),
            RuleFilter::Native(expression) => with_sql(filter("SqlFilter"), &Sql::new(expression)),
            RuleFilter::Sql(sql) => with_sql(filter("SqlFilter"), sql),
            RuleFilter::Correlation { fields, properties } => {
                let field = |(name, _): (&str, _)| Some(Element::leaf(name, fields.get(name)?));
                filter("CorrelationFilter")
                    .with_children(CORRELATION_FIELDS.into_iter().filter_map(field))
                    .with_children(write_values("Properties", properties))
            }
        };
        let action = |type_name| Element::new("Action").with_attribute("i:type", type_name);
        let action = match &self.action {
            Some(sql) => with_sql(action("SqlRuleAction"), sql),
            None => action("EmptyRuleAction"),
        };
        let created =
            Element::leaf("CreatedAt", time_text(self.created_ms.cast_signed()).unwrap_or_default());
        Element::new("RuleDescription").with_children([
            filter,
            action,
            created,
            Element::leaf("Name", &self.name),
        ])
    }
}

/// The element's `xsi:type`, without the prefix.
fn type_of(element: &Element) -> Option<&str> {
    element.attribute("type")?.rsplit(':').next()
}

fn read_filter(filter: &Element) -> Result<RuleFilter, Error> {
    let implied = if filter.child("SqlExpression").is_some() { "SqlFilter" } else { "CorrelationFilter" };
    match type_of(filter).unwrap_or(implied) {
        "TrueFilter" => Ok(RuleFilter::True),
        "FalseFilter" => Ok(RuleFilter::False),
        "SqlFilter" => read_sql(filter).map(RuleFilter::Sql),
        "CorrelationFilter" => {
            let fields = CORRELATION_FIELDS.into_iter().filter_map(|(name, _)| {
                let text = filter.child_text(name).filter(|text| !text.is_empty())?;
                Some((name.to_owned(), text.to_owned()))
            });
            Ok(RuleFilter::Correlation {
                fields: fields.collect(),
                properties: read_values(filter, "Properties")?,
            })
        }
        other => Err(Error::argument(format!(
            "The filter type '{other}' is none of SqlFilter, CorrelationFilter, TrueFilter and FalseFilter."
        ))),
    }
}

fn read_action(action: &Element) -> Result<Option<Sql>, Error> {
    match type_of(action) {
        Some("EmptyRuleAction") => Ok(None),
        Some("SqlRuleAction") | None => read_sql(action).map(Some),
        Some(other) => Err(Error::argument(format!("The action type '{other}' is not SqlRuleAction."))),
    }
}

fn read_sql(parent: &Element) -> Result<Sql, Error> {
    let preprocessing = parent.child_text("RequiresPreprocessing").unwrap_or_default();
    Ok(Sql {
        expression: parent.child_text("SqlExpression").unwrap_or_default().to_owned(),
        parameters: read_values(parent, "Parameters")?,
        requires_preprocessing: preprocessing.trim().eq_ignore_ascii_case("true"),
    })
}

fn with_sql(parent: Element, sql: &Sql) -> Element {
    parent
        .with_child(Element::leaf("SqlExpression", &sql.expression))
        .with_child(Element::leaf("CompatibilityLevel", COMPATIBILITY_LEVEL))
        .with_children(sql.requires_preprocessing.then(|| Element::leaf("RequiresPreprocessing", true)))
        .with_children(write_values("Parameters", &sql.parameters))
}

fn read_values(parent: &Element, name: &str) -> Result<NamedValues, Error> {
    let mut values = Vec::new();
    for pair in parent.child(name).into_iter().flat_map(|list| &list.children) {
        let key = pair
            .child_text("Key")
            .ok_or_else(|| Error::argument(format!("One of the {name} has no Key.")))?;
        let value = match pair.child("Value") {
            Some(value) => TypedValue::new(type_of(value).unwrap_or("string"), &value.text),
            None => TypedValue::new("null", ""),
        };
        values.push((key.to_owned(), value));
    }
    Ok(values)
}

fn write_values(name: &str, values: &NamedValues) -> Option<Element> {
    let pairs = values.iter().map(|(key, value)| {
        Element::new("KeyValueOfstringanyType").with_children([Element::leaf("Key", key), write_value(value)])
    });
    (!values.is_empty()).then(|| Element::new(name).with_children(pairs))
}

fn write_value(value: &TypedValue) -> Element {
    let element = Element::leaf("Value", &value.text);
    let (element, type_name, schema) = match value.type_name.as_str() {
        // The SDKs fail on a value without a type.
        "null" => (element.with_attribute("i:nil", "true"), "string", XML_SCHEMA),
        name @ ("guid" | "char" | "duration") => (element, name, DOTNET_SCHEMA),
        name => (element, name, XML_SCHEMA),
    };
    // The JavaScript SDK cuts off a prefix of exactly this length.
    element.with_attribute("i:type", &format!("d6p1:{type_name}")).with_attribute("xmlns:d6p1", schema)
}
