//! Tests that evaluate translated rules with Phalanx's filter engine.

use std::collections::BTreeMap;

use bytes::Bytes;
use phalanx_client::Annotations;
use phalanx_client::headers::{self, amqp10};
use phalanx_filter::{ActionLimits, Attributes, Fields, Filter, MessageCopy};
use phalanx_gateway_amqp10_kit::sql::USE_DOUBLES;

use super::*;
use crate::Condition;
use crate::xml::Element;

const _: () = assert!(stored::FILTER_BYTES_MAX == phalanx_filter::FILTER_BYTES_MAX);

fn sql(expression: &str) -> Sql {
    let parameters = [
        ("@text", "string", "it's"),
        ("@two", "double", "2"),
        ("@day", "dateTime", "1970-01-02T01:00:00+01:00"),
        ("@hour", "duration", "PT1H"),
    ];
    let parameters = parameters.map(|(name, kind, text)| (name.to_owned(), TypedValue::new(kind, text)));
    Sql { parameters: parameters.into(), ..Sql::new(expression) }
}

fn rule(name: &str, filter: &str, action: &str) -> Result<Rule, Error> {
    Rule::new(name, RuleFilter::Sql(sql(filter)), Some(sql(action)))
}

fn received(rules: &[Rule]) -> Vec<MessageCopy> {
    let headers = [
        ("Color", "red"),
        ("n", "5"),
        ("none", ""),
        ("at", "90000000"),
        ("a.b]\"", "it's"),
        (amqp10::SUBJECT, "50%"),
        (headers::types::LIST, "int n\nnull none\ntimestamp at\n"),
    ];
    let headers: BTreeMap<_, _> = headers.map(|(name, text)| (name.to_owned(), Bytes::from(text))).into();
    let fields = Fields { correlation_id: "c1".into(), ..Fields::default() };
    let text = format!("{USE_DOUBLES}{}", store(rules, &mut Annotations::new()).unwrap());
    let filter = Filter::parse(&text).unwrap_or_else(|why| panic!("{text}: {why}"));
    let limits = ActionLimits { headers_bytes: 64 * 1024, priority: 31 };
    filter.copies(&Attributes::new("", &headers).with_fields(fields), limits, &mut || 0).collect()
}

/// `None` is unknown.
fn truth(filter: &str) -> Option<bool> {
    let matches = |filter: &str| !received(&[rule("r", filter, "").unwrap()]).is_empty();
    let is_true = matches(filter);
    let is_false = matches(&format!("NOT ({filter})"));
    assert!(!(is_true && is_false), "{filter}");
    (is_true || is_false).then_some(is_true)
}

#[test]
fn sql_is_read_as_people_write_it() {
    for filter in [
        "color='red'and\r\n\tUSER.[COLOR]<>'Red'",
        "[a.b]]\"] = 'it''s' AND \"a.b]\"\"\" = @TEXT AND p('n') = 5",
        "sys.Label LIKE '_0\\%' ESCAPE '\\' AND Sys.correlationid not in ('a', 'b')",
        "n-1=4 AND n/2=2 AND n/@two=25e-1 AND -(n+1)*.5=-3 AND n - -1 = +6 AND 1+n%2*3=4",
        "at > @day AND at - @day = @hour AND @day + @hour = at",
        "EXISTS(none) AND none IS NULL AND NOT EXISTS (sys.To) AND p IS NULL",
        "PROPERTY('col' + 'or') = 'red' AND p(color) IS NULL",
        "0.1 + 0.2 > 0.3",
        "TRUE AND NOT false AND ((n) = (5))",
    ] {
        assert_eq!(truth(filter), Some(true), "{filter}");
    }
}

#[test]
fn logic_has_three_values() {
    let rising = [("n = 4", Some(false)), ("missing = 1", None), ("n = 5", Some(true))];
    for [a, b, c] in (0..27).map(|number| [number % 3, number / 3 % 3, number / 9]) {
        let [x, y, z] = [a, b, c].map(|at| rising[at].0);
        assert_eq!(truth(&format!("{x} OR {y} AND {z}")), rising[a.max(b.min(c))].1);
        assert_eq!(truth(&format!("({x} OR {y}) AND NOT {z}")), rising[a.max(b).min(2 - c)].1);
    }
    for filter in ["n = NULL", "n = '5'", "n IN (1, NULL)", "missing LIKE '%'", "n / 0 = 1", "none < 1"] {
        assert_eq!(truth(filter), None, "{filter}");
    }
}

#[test]
fn the_deepest_expression_fits_the_engine() {
    let filter = format!("{}TRUE{}", "n = 1 OR n = 5 AND (".repeat(26), ")".repeat(26));
    assert_eq!(truth(&filter), Some(true));
}

#[test]
fn refusals_say_where_and_why() {
    for (filter, action, cause) in [
        ("", "", "column 1: expected a property"),
        ("ä == 1", "", "column 4: expected a property"),
        ("a = 'x", "", "column 5: the closing ' is missing"),
        ("a = 1; copy if true", "", "column 6: expected an operator"),
        ("a.b = 1", "", "stands in [ ]"),
        ("sys.Color = 1", "", "no system property 'Color'"),
        ("a = @b", "", "@b has no value"),
        ("a + 1", "", "expected a comparison"),
        ("a = newid()", "", "whole value of a SET"),
        ("a LIKE 'x' ESCAPE b", "", "column"),
        ("a = 1e99", "", "28 digits"),
        ("a LIKE 'x!' ESCAPE '!'", "", "ends with its escape"),
        (&"(".repeat(4_000), "", "28 deep"),
        (&"p(".repeat(2_000), "", "28 deep"),
        (&"-".repeat(4_000), "", "28 deep"),
        (&"a".repeat(5_000), "", "4096 bytes"),
        ("1=1", "a = 1", "expected SET or REMOVE"),
        ("1=1", "SET sys.Size = 1", "cannot be changed"),
        ("1=1", "SET sys.TimeToLive = 'soon'", "type duration"),
        ("1=1", "SET sys.TimeToLive = 5", "'00:10:00'"),
        ("1=1", &"REMOVE a;".repeat(33), "32 statements"),
    ] {
        let error = rule("r", filter, action).unwrap_err();
        assert!(error.description.contains(cause), "{error}");
    }
}

#[test]
fn plain_rules_share_a_message_and_each_action_has_its_own() {
    let rules = [
        rule("a", "n = 5", ""),
        rule("b", "n > 1", ""),
        rule("c's", "1=1", "SET n = n * 2, sys.Label = color + '!'; REMOVE color;"),
        rule("d", "1=1", "set sys.SessionId = n set sys.TimeToLive = '1.00:00:01' remove sys.CorrelationId"),
        rule("e", "1=0", "SET n = 0"),
    ];
    let [plain, first, second] = received(&rules.map(Result::unwrap)).try_into().unwrap();
    assert!(!plain.headers.contains_key("RuleName") && !first.headers.contains_key("Color"));
    assert_eq!(
        ["RuleName", "n", amqp10::SUBJECT].map(|name| first.headers[name].clone()),
        ["c's", "10", "red!"]
    );
    assert_eq!(second.fields, Fields { group: "5".into(), ttl_ms: 86_401_000, ..Fields::default() });
    assert_eq!(received(&[]), []);
}

#[test]
fn an_action_reaches_no_private_header() {
    assert_eq!(headers::types::PREFIX, phalanx_filter::TYPE_HEADER_PREFIX);
    let action = format!("SET [{}] = 'forged'", amqp10::SUBJECT.to_uppercase());
    let copy = received(&[rule("r", "1=1", &action).unwrap()]).remove(0);
    assert_eq!(copy.headers[amqp10::SUBJECT], "50%");
    assert_eq!(copy.headers[&*headers::stored_name(amqp10::SUBJECT)], "forged");
}

fn one_of_each_kind() -> Vec<Rule> {
    let fields = [("Label".to_owned(), "<a>".to_owned())].into();
    let properties = vec![("none".to_owned(), TypedValue::new("null", ""))];
    let filters = [
        RuleFilter::True,
        RuleFilter::False,
        RuleFilter::Sql(sql(" n < @two")),
        RuleFilter::Correlation { fields, properties },
    ];
    let rules = (0_u64..).zip(filters).map(|(number, filter)| Rule {
        name: format!("r{number}"),
        created_ms: number,
        filter,
        action: (number == 2).then(|| sql("SET at = @day")),
    });
    rules.collect()
}

#[test]
fn rules_and_values_read_back_as_they_were_given() {
    for rule in one_of_each_kind() {
        let read = Rule::from_xml(None, &Element::parse(&rule.to_xml().to_xml()).unwrap()).unwrap();
        assert_eq!(Rule { created_ms: rule.created_ms, ..read }, rule);
    }
    for (type_name, text) in [
        ("long", "-1"),
        ("duration", "-PT1M"),
        ("dateTime", "2020-07-05T11:12:13Z"),
        ("guid", "00112233-4455-6677-8899-aabbccddeeff"),
    ] {
        let value = TypedValue::new(type_name, text);
        assert_eq!(TypedValue::from_amqp(&value.to_amqp().unwrap()), Some(value));
    }
}

#[test]
fn times_and_decimals_keep_their_last_digit() {
    for (type_name, text, constant) in [
        ("dateTime", "1970-01-01T00:00:01.0000001Z", "timestamp(1000.0001)"),
        ("dateTime", "1969-12-31T23:59:59.9999999Z", "timestamp(-0.0001)"),
        ("decimal", "0.12345678901234567890123", "0.12345678901234567890123"),
    ] {
        assert_eq!(TypedValue::new(type_name, text).constant().unwrap(), constant);
    }
}

#[test]
fn a_filter_of_another_protocol_replaces_the_rules_and_survives_new_ones() {
    let mut annotations = Annotations::new();
    let filter = store(&one_of_each_kind(), &mut annotations).unwrap();
    assert_eq!(stored::load(&filter, &annotations, 0), one_of_each_kind());
    let mut rules = stored::load("n = 4; copy if Color prefix 'r' remove n", &annotations, 0);
    assert_eq!(received(&rules).len(), 1);
    rules.push(rule("new", "n = 5", "").unwrap());
    assert_eq!(received(&rules).len(), 2);
}

#[test]
fn two_thousand_rules_of_a_framework_fit() {
    let rules: Vec<Rule> = (0..2_001)
        .map(|number| {
            let name = format!("Shop.Sales.Events.OrderPlaced{number}");
            let filter = Sql::new(&format!("[NServiceBus.EnclosedMessageTypes] LIKE '%{name}%'"));
            Rule::new(&name, RuleFilter::Sql(filter), None).unwrap()
        })
        .collect();
    assert_eq!(received(&rules[1..]), []);
    let refusal = store(&rules, &mut Annotations::new()).unwrap_err();
    assert_eq!(refusal.condition, Condition::ResourceLimitExceeded);
}

#[test]
fn one_subscription_cannot_use_up_the_copies_of_a_publish() {
    let rules: Vec<Rule> = (0..101).map(|n| rule(&n.to_string(), "1=1", "REMOVE n").unwrap()).collect();
    assert_eq!(received(&rules[1..]).len(), 100);
    assert!(store(&rules, &mut Annotations::new()).unwrap_err().description.contains("with an action"));
}

#[test]
fn the_annotation_keeps_its_stored_form() {
    let mut annotations = Annotations::new();
    store(&one_of_each_kind(), &mut annotations).unwrap();
    let json = std::io::read_to_string(flate2::read::GzDecoder::new(&annotations["servicebus.rules"][..]));
    assert_eq!(json.unwrap(), include_str!("../../tests/stored/rules-9.json").trim());
}
