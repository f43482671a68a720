//! Properties, fields, `like`, arithmetic and actions.

use proptest::prelude::*;

use super::{headers, matches};
use crate::{Attributes, Fields, Filter, Index, MessageCopy};

const TYPED: [(&str, &str); 10] = [
    ("Count", "5"),
    ("price", "5"),
    ("code", "5"),
    ("paid", "true"),
    ("nothing", ""),
    ("due", "9000"),
    ("huge", "1000000000000000000000000000000000000"),
    ("Ä\"\n", "x"),
    ("phalanx-types", "int Count\nlong price\nboolean paid\nnull nothing\ntimestamp due\ndouble huge\n"),
    ("phalanx-type-price", "double"),
];

fn copies(filter: &str) -> Vec<MessageCopy> {
    let headers = headers(&TYPED);
    let fields = Fields { correlation_id: "c1".into(), sent_at_ms: 7_000, ..Fields::default() };
    let message = Attributes::new("a.b", &headers).with_fields(fields);
    let filter = Filter::parse(filter).unwrap_or_else(|why| panic!("{filter}: {why}"));
    let limits = crate::ActionLimits { headers_bytes: 64 * 1024, priority: 31 };
    filter.copies(&message, limits, &mut || u128::MAX).collect()
}

#[test]
fn doubles_of_any_size_keep_their_order() {
    let rising = [f64::MIN, -1e299, -1.0, -1e-40, 0.0, 5e-324, 1e-40, 2e-40, 1.0, 1e299, f64::MAX];
    for (position, left) in rising.iter().enumerate() {
        for (other, right) in rising.iter().enumerate() {
            let texts = [left.to_string(), right.to_string()];
            let message = [("x", texts[0].as_str()), ("y", texts[1].as_str())];
            for (sign, expected) in [("<", position < other), ("=", position == other)] {
                for filter in [format!("$x {sign} {right}"), format!("$x {sign} $y")] {
                    assert_eq!(matches(&filter, &message), expected, "{left}: {filter}");
                    assert_eq!(Filter::parse(&filter).unwrap().to_string(), filter);
                }
            }
        }
    }
}

#[test]
fn long_numbers_are_not_for_arithmetic_or_older_replicas() {
    let tiny = 1e-40_f64.to_string();
    assert!(Filter::parse(&format!("$x > {tiny}")).unwrap().has_long_number());
    Filter::parse(&format!("$x > {tiny} * 2")).unwrap_err();
    let headers = headers(&[("x", tiny.as_str())]);
    let rounded = Attributes::new("", &headers).with_legacy_limits(true);
    assert!(Filter::parse("$x = 0").unwrap().matches(&rounded));
}

#[test]
fn doubles_calculate_as_in_java_only_with_their_option() {
    for test in [
        "0.1 + 0.2 > 0.3",
        "$price / 0 > $huge",
        "-$huge * 2 < -$huge",
        "1 / $('huge') / $huge > 0",
        "$price % 0 != 1",
    ] {
        assert_eq!(copies(test), [], "{test}");
        let text = format!("use doubles; {test} and $count / 2 = 2 and $count / 2.0 = 2.5");
        assert_eq!(copies(&text).len(), 1, "{text}");
        let filter = Filter::parse(&text).unwrap();
        assert_eq!(Filter::parse(&filter.to_string()), Ok(filter));
    }
    let copy = copies("use doubles; false; copy if true set $sum = 0.1 + 0.2").remove(0);
    assert_eq!(copy.headers["sum"], "0.30000000000000004");
    assert!(matches("use doubles; $a * 1.1 = 110", &[("a", "100"), ("phalanx-type-a", "decimal128")]));
    assert_eq!(Filter::parse("use doubles; region = eu").unwrap_err().column, 23);
}

#[test]
fn a_filter_fails_only_if_its_result_depends_on_an_error() {
    let headers = headers(&TYPED);
    for (test, expected) in [
        ("$count / 0 = 1", true),
        ("$huge * 2 > 1", true),
        ("$code > 1", true),
        ("$count = '5'", true),
        ("$count not like '5'", true),
        ("true; copy if $code > 1", true),
        ("$code > 1 or $count = 4", true),
        ("$code > 1 or $count = 5", false),
        ("$code > 1 and $count = 4", false),
        ("$missing / 0 = 1", false),
        ("$count in (1, $nothing)", false),
    ] {
        let mut index = Index::default();
        index.insert(1, None, Some(Filter::parse(test).unwrap()));
        index.insert(2, None, Some(Filter::parse(&format!("use dead_letters; {test}")).unwrap()));
        let mut found = Vec::new();
        let mut failed = Vec::new();
        index.evaluate(&Attributes::new("", &headers), &mut found, &mut failed);
        assert_eq!(failed, Vec::from_iter(expected.then_some(2)), "{test}");
        assert_eq!(found.contains(&1), found.contains(&2), "{test}");
    }
}

#[test]
fn properties_and_fields_have_types() {
    for filter in [
        "$count / 2 = 2 and $PRICE / 2 = 2.5 and $count / 2.0 = 2.5",
        "-$count / 2 = -2 and -$count % 3 = -2",
        "1 + 2 * 3 - 4 - 1 = 2 and ((1 + 2) * 3 = 9) and 0.1 + 0.2 = 0.3",
        "$count = $price and $code + 'x' = '5x' and $code > '10'",
        "$paid = true and (false) != $paid and (true)",
        "exists($nothing) and $nothing is null and $missing is null and $code is not null",
        "$due - @sent_at = timespan(2000) and timestamp(8999) < $due",
        "$('cou' + 'nt') = 5 and $($missing) is null",
        "$huge > 9223372036854775807",
        "$\"ä\"\"\n\" = 'x'",
        "@correlation_id in (null, 'c1') and @routing_key like 'a._' and not exists(@reply_to)",
        "'a5' like '%' + $code and '5%' like '_!%' escape '!' and '55' not like '_!%' escape '!'",
    ] {
        assert_eq!(copies(filter).len(), 1, "{filter}");
    }
}

#[test]
fn an_unknown_test_fails_and_so_does_its_opposite() {
    for (left, right) in [
        ("$missing", "1"),
        ("$nothing", "''"),
        ("$code", "5"),
        ("$count", "'5'"),
        ("$due", "9000"),
        ("$count / 0", "1"),
        ("$count % 0", "1"),
        ("$huge * 2", "1"),
        ("@reply_to", "''"),
    ] {
        for operator in ["=", "!=", "<", ">=", "in", "not in", "like", "not like"] {
            assert_eq!(copies(&format!("{left} {operator} ({right})")), [], "{left} {operator} {right}");
        }
    }
}

#[test]
fn a_header_without_a_type_is_read_as_what_it_is_compared_with() {
    let all = [("a", "10"), ("A", "other"), ("b", "9"), ("c", "True")];
    assert!(matches(
        "$a = 10 and $a = '10' and $a > $b and $a + $b = 19 and $c = true and $A = 'other'",
        &all
    ));
}

#[test]
fn new_words_still_name_headers_in_basic_filters() {
    for word in ["true", "false", "null", "like", "is", "escape", "copy", "set", "timestamp", "uuid"] {
        let filter = format!("({word} = 1) and {word} not in ('2') and {word} prefix '1' and exists({word})");
        assert!(matches(&filter, &[(word, "1")]), "{word}");
        assert!(!Filter::parse(&filter).unwrap().is_extended(), "{word}");
    }
}

#[test]
fn all_that_older_nodes_cannot_read_is_extended() {
    let is_extended = |filter: &str| Filter::parse(filter).unwrap().is_extended();
    for filter in ["true", "a like 'x'", "exists($a)", "exists(@group)", "1 = 1", "a = 1; copy if a = 1"] {
        assert!(is_extended(filter), "{filter}");
    }
    assert_eq!([64, 65].map(|count| is_extended(&vec!["(a = 1)"; count].join(" or "))), [false, true]);
    assert_eq!([4_096, 4_097].map(|bytes| is_extended(&format!("{:bytes$}", "a = 1"))), [false, true]);
}

#[test]
fn each_clause_changes_a_copy_of_its_own() {
    let all =
        copies("true; copy if true remove $COUNT; copy if false; copy if $count = 5 set @group = $count");
    let seen: Vec<_> =
        all.iter().map(|copy| (copy.headers.contains_key("Count"), copy.fields.group == "5")).collect();
    assert_eq!(seen, [(true, false), (false, false), (true, true)]);
}

#[test]
fn a_property_keeps_its_spelling_and_the_type_that_fits() {
    for (actions, name, text, type_name) in [
        ("set $count = $count / 2", "Count", "2", "int"),
        ("set $count = 3000000000", "Count", "3000000000", "long"),
        ("set $count = '7'", "Count", "7", "string"),
        ("set $price = 1", "price", "1", "double"),
        ("set $new = 1 set $new = $NEW * 1.50", "new", "1.5", "double"),
        ("set $new = $count", "new", "5", "int"),
        ("set $new = $missing + 1", "new", "", "null"),
        ("set $new = @sent_at", "new", "7000", "timestamp"),
        ("set $new = uuid()", "new", "ffffffff-ffff-4fff-8fff-ffffffffffff", "uuid"),
    ] {
        let copy = copies(&format!("false; copy if true {actions}")).remove(0);
        assert_eq!(copy.headers[name], text, "{actions}");
        assert_eq!(copy.headers[&format!("phalanx-type-{name}")], type_name, "{actions}");
    }
}

#[test]
fn actions_cannot_grow_a_message_beyond_its_limits() {
    let doubling = " set $code = $code + $code".repeat(100);
    let copy = copies(&format!("false; copy if true{doubling} set @correlation_id = $code")).remove(0);
    assert_eq!(copy.headers["code"].len(), 32 * 1024);
    assert_eq!(copy.fields.correlation_id, "c1");
}

#[test]
fn like_does_not_backtrack() {
    let text = "a".repeat(60_000);
    assert!(!matches(&format!("x like '{}%b%'", "%a".repeat(500)), &[("x", &text)]));
    let long = format!("x like '%{}b_a%'", "a_".repeat(500));
    assert!(!matches(&long, &[("x", &text)]));
    assert!(matches(&long, &[("x", &format!("{text}baa"))]));
}

fn like_by_definition(pattern: &[char], text: &[char]) -> bool {
    match (pattern, text) {
        (['%', rest @ ..], _) => (0..=text.len()).any(|skipped| like_by_definition(rest, &text[skipped..])),
        (['_', rest @ ..], [_, text @ ..]) => like_by_definition(rest, text),
        (['!', wanted, rest @ ..], [found, text @ ..]) => wanted == found && like_by_definition(rest, text),
        ([wanted, rest @ ..], [found, text @ ..]) => wanted == found && like_by_definition(rest, text),
        _ => pattern.is_empty() && text.is_empty(),
    }
}

proptest! {
    #[test]
    fn like_matches_as_it_is_defined(
        pattern in "%?(a|é|%|_|!%){0,6}%?",
        texts in prop::collection::vec("[aé%]{0,8}", 20),
    ) {
        let chars = |text: &str| text.chars().collect::<Vec<_>>();
        for text in texts {
            let found = matches(&format!("x like '{pattern}' escape '!'"), &[("x", &text)]);
            prop_assert_eq!(found, like_by_definition(&chars(&pattern), &chars(&text)), "{}", text);
        }
    }
}

/// Replicas store these texts, so they must depend on neither the processor nor the compiler's version.
#[test]
fn a_double_has_one_text_and_no_text_shows_the_bits_of_a_nan() {
    for (operand, text) in [
        ("0.0 / 0", "NaN"),
        ("-(0.0 / 0)", "NaN"),
        ("-1.0 / 0", "-inf"),
        ("-1.0 * 0", "-0"),
        ("1.0 / 3", "0.3333333333333333"),
        ("1.0 % 0.1", "0.09999999999999995"),
        ("9007199254740993 * 1.0", "9007199254740992"),
        ("100000000000000000000000.0", "100000000000000000000000"),
    ] {
        let copy = copies(&format!("use doubles; false; copy if true set $x = {operand}")).remove(0);
        assert_eq!(copy.headers["x"], text, "{operand}");
    }
    let filter = Filter::parse("use doubles; use dead_letters; $price % 0 > 1").unwrap();
    assert_eq!(filter.evaluate(&Attributes::new("", &headers(&TYPED))), crate::Outcome::default());
}

#[test]
fn the_header_of_a_bridge_is_found_under_its_own_name_but_a_sender_cannot_be_forged() {
    let headers = headers(&[("sqs-attribute-sns-topic", "a"), ("sqs-attribute-sqs-sender", "a")]);
    let finds = |name: &str, is_legacy: bool| {
        let message = Attributes::new("", &headers).with_legacy_limits(is_legacy);
        Filter::parse(&format!(r#""{name}" = 'a'"#)).unwrap().matches(&message)
    };
    assert!(finds("sns-topic", false));
    assert!(!finds("sns-topic", true));
    assert!(!finds("sqs-sender", false));
}
