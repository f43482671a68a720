use serde_json::json;

use super::*;

fn policy(policy: &Value, scope: Scope) -> FilterPolicy {
    FilterPolicy::parse(&policy.to_string(), scope).unwrap().unwrap()
}

fn published(data_type: &str, text: &str) -> Message {
    let mut message = Message::default().header(headers::TOPIC, "arn");
    let value = AttributeValue { data_type: data_type.to_owned(), value: text.to_owned().into() };
    attributes::write_headers(&[("k".to_owned(), value)].into(), &mut message.headers);
    message
}

fn body_matches(filter: &Value, body: &Value) -> bool {
    policy(filter, Scope::Body).matches(&Message::new(body.to_string()))
}

#[test]
fn each_condition_means_the_same_for_attributes_arrays_and_bodies() {
    // The condition, values that match, and values that do not.
    let cases = json!([
        ["5", ["5"], [5, "55", true]],
        [5, [5, 5.0], ["5", 6]],
        [9_007_199_254_740_993_u64, [9_007_199_254_740_993_u64], [9_007_199_254_740_992_u64]],
        [true, [true], ["true", false, 1]],
        [null, [null], ["null", 0]],
        [{ "prefix": "a*" }, ["a*", "a*b"], ["ab", "ba*"]],
        [{ "suffix": "5" }, ["a5"], ["5a", 5]],
        [{ "wildcard": "a*b*ba" }, ["abba", "axbxba"], ["aba", "abbax"]],
        [{ "wildcard": "a\\*" }, ["a*"], ["ab"]],
        [{ "equals-ignore-case": "Är" }, ["äR"], ["ar"]],
        [{ "cidr": "192.0.2.9/24" }, ["192.0.2.255"], ["192.0.3.0", "::1", "x"]],
        [{ "numeric": [">", 0, "<=", 1.5e2] }, [150, 0.001], [0, 150.1, "7"]],
        [{ "anything-but": ["a", 1] }, ["b", 2, "1"], ["a", 1]],
        [{ "anything-but": { "suffix": ["a", "b"] } }, ["ac"], ["ca", "cb"]],
        [{ "exists": true }, ["a", 0, null], []],
        [{ "exists": false }, [], ["a", 0, null]],
    ]);
    for case in cases.as_array().unwrap() {
        let filter = json!({ "k": [case[0]] });
        let on_attributes = |message: Message| policy(&filter, Scope::Attributes).matches(&message);
        for (values, expected) in [(&case[1], true), (&case[2], false)] {
            for value in values.as_array().unwrap() {
                let list = json!([case[2].get(0).unwrap_or(value), value]);
                let mut results = vec![
                    body_matches(&filter, &json!({ "k": value })),
                    body_matches(&filter, &json!({ "k": list })),
                    on_attributes(published("String.Array", &list.to_string())),
                ];
                results.extend(value.as_str().map(|text| on_attributes(published("String", text))));
                results.extend(
                    value.as_number().map(|number| on_attributes(published("Number", &format!("0{number}")))),
                );
                assert!(results.iter().all(|result| *result == expected), "{filter} {value}: {results:?}");
            }
        }
        let wants_absence = case[0]["exists"] == false;
        assert_eq!(body_matches(&filter, &json!({ "other": 1, "k": [] })), wants_absence, "{filter}");
        assert_eq!(on_attributes(Message::default().header("other", "1")), wants_absence, "{filter}");
    }
}

#[test]
fn a_header_of_another_protocol_is_text_and_number() {
    let message = Message::default().header("k", "5");
    for (condition, expected) in [(json!(5), true), (json!("5"), true), (json!({ "anything-but": 5 }), false)]
    {
        assert_eq!(policy(&json!({ "k": [condition] }), Scope::Attributes).matches(&message), expected);
    }
}

#[test]
fn fields_below_an_array_match_in_one_element() {
    let filter = json!({ "items": { "kind": ["anvil"], "$or": [{ "size.kg": [50] }, { "rush": [true] }] } });
    let matches = |items: Value| body_matches(&filter, &json!({ "items": items }));
    assert!(matches(json!([{ "kind": "rocket" }, [{ "kind": "anvil", "size": { "kg": 50 } }]])));
    assert!(matches(json!({ "kind": "anvil", "rush": true })));
    assert!(!matches(json!([{ "kind": "rocket", "rush": true }, { "kind": "anvil" }])));
    assert!(!policy(&filter, Scope::Body).matches(&Message::new("no JSON")));
}

#[test]
fn a_refusal_names_its_cause() {
    let with_values = |count: u32| json!({ "k": (0..count).collect::<Vec<_>>() });
    policy(&with_values(150), Scope::Attributes);
    let six_keys = json!({ "a": [1], "b": [1], "c": [1], "d": [1], "e": [1], "f": [1] });
    policy(&six_keys, Scope::Attributes);
    for (filter, cause) in [
        (with_values(151), "too complex"),
        (json!({ "above": with_values(76) }), "too complex"),
        (six_keys, "more than 5 keys"),
        (json!([]), "failed to parse JSON"),
        (json!({ "k": "v" }), "must be an object or an array"),
        (json!({ "k": [] }), "Empty arrays"),
        (json!({ "k": [{ "like": "v" }] }), "Unrecognized match type like"),
        (json!({ "k": [{ "numeric": [">"] }] }), "must be numeric"),
        (json!({ "k": [{ "cidr": "192.0.2.0" }] }), "Malformed CIDR"),
    ] {
        let why = FilterPolicy::parse(&filter.to_string(), Scope::Body).unwrap_err();
        assert!(why.contains(cause), "{filter}: {why}");
    }
}
