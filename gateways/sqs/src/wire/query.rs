//! Requests of the Query protocol: older SDKs, curl, presigned URLs, and SNS.
//!
//! A parameter's name is a path: `MessageAttribute.1.Value.StringValue`. SQS numbers its lists directly,
//! SNS puts `member` or `entry` before the number.

use std::collections::BTreeMap;

use serde_json::{Map, Value};

use super::errors::{ApiError, SERIALIZATION};
use super::input::shortened;
use super::{NESTING_MAX, members};

/// Parameters of one request: a batch of ten messages with ten attributes has some 500.
pub const PARAMETERS_MAX: usize = 4_096;

/// A parameter, or those whose names begin with its name.
#[derive(Debug)]
enum Node {
    Text(String),
    Children(BTreeMap<String, Node>),
}

/// The members of a request, with the names that they have in JSON.
///
/// # Errors
/// If names contradict each other, or there are too many.
pub fn decode(parameters: impl IntoIterator<Item = (String, String)>) -> Result<Value, ApiError> {
    let mut root = BTreeMap::new();
    for (count, (name, text)) in parameters.into_iter().enumerate() {
        if count >= PARAMETERS_MAX {
            return Err(SERIALIZATION.with(format!("More than {PARAMETERS_MAX} parameters.")));
        }
        insert(&mut root, &name, text)?;
    }
    Ok(structure(root))
}

fn insert(root: &mut BTreeMap<String, Node>, name: &str, text: String) -> Result<(), ApiError> {
    let refusal = |why: &str| SERIALIZATION.with(format!("The parameter {} {why}.", shortened(name)));
    let contradiction = || refusal("contradicts another one");
    // A name may have millions of parts, each of which would take eight times its bytes.
    let mut parts: Vec<&str> = name.split('.').take(NESTING_MAX + 1).collect();
    let Some(last) = parts.pop().filter(|_| parts.len() < NESTING_MAX) else {
        return Err(refusal("has too many parts"));
    };
    let mut children = root;
    for part in parts {
        let child = children.entry(part.to_owned()).or_insert_with(|| Node::Children(BTreeMap::new()));
        let Node::Children(inner) = child else { return Err(contradiction()) };
        children = inner;
    }
    match children.entry(last.to_owned()) {
        std::collections::btree_map::Entry::Vacant(free) => free.insert(Node::Text(text)),
        std::collections::btree_map::Entry::Occupied(_) => return Err(contradiction()),
    };
    Ok(())
}

fn structure(children: BTreeMap<String, Node>) -> Value {
    let mut object = Map::new();
    for (name, node) in children {
        let (json, value) = match members::by_item(&name) {
            Some(member) => (member.json, items(node, member.map)),
            None => (name.as_str(), plain(node)),
        };
        object.insert(json.to_owned(), value);
    }
    Value::Object(object)
}

fn plain(node: Node) -> Value {
    match node {
        Node::Text(text) => Value::String(text),
        Node::Children(mut children) => {
            // The lists and maps of SNS.
            if let Some(list) = children.remove("member") {
                return items(list, None);
            }
            if let Some(entries) = children.remove("entry") {
                let names = if has_named_entries(&entries) { ("Name", "Value") } else { ("key", "value") };
                return items(entries, Some(names));
            }
            structure(children)
        }
    }
}

/// Whether the entries of a map of SNS are like `entry.1.Name`, not like `entry.1.key`.
fn has_named_entries(entries: &Node) -> bool {
    let has_name = |entry: &Node| matches!(entry, Node::Children(parts) if parts.contains_key("Name"));
    matches!(entries, Node::Children(entries) if entries.values().any(has_name))
}

/// A numbered list, or the map that it stands for. A string alone is a list of one.
fn items(node: Node, map: Option<(&str, &str)>) -> Value {
    let numbered = match node {
        Node::Text(text) => return Value::Array(vec![Value::String(text)]),
        Node::Children(mut children) => match children.remove("member") {
            // A list of SNS that has the name of one of SQS.
            Some(list) => return items(list, map),
            None => children,
        },
    };
    let mut numbered: Vec<(u32, Node)> =
        numbered.into_iter().map(|(number, node)| (number.parse().unwrap_or(u32::MAX), node)).collect();
    numbered.sort_by_key(|(number, _)| *number);
    let nodes = numbered.into_iter().map(|(_, node)| node);
    let Some((key_name, value_name)) = map else {
        return Value::Array(nodes.map(plain).collect());
    };
    let entries = nodes.filter_map(|node| {
        let Node::Children(mut parts) = node else { return None };
        let Node::Text(key) = parts.remove(key_name)? else { return None };
        let value = parts.remove(value_name).map_or_else(|| Value::String(String::new()), plain);
        Some((key, value))
    });
    Value::Object(entries.collect())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    fn decoded(query: &str) -> Result<Value, ApiError> {
        decode(form_urlencoded::parse(query.as_bytes()).into_owned())
    }

    #[test]
    fn numbered_parameters_become_lists_and_maps_with_the_names_of_json() {
        let query = "QueueUrl=http://h/1/q&AttributeName.2=Policy&AttributeName.1=All&AttributeName.10=X\
                     &Attribute.1.Name=DelaySeconds&Attribute.1.Value=5&Tag.1.Key=team&Tag.1.Value=a%20b\
                     &SendMessageBatchRequestEntry.1.Id=one&SendMessageBatchRequestEntry.1.MessageBody=body\
                     &SendMessageBatchRequestEntry.1.MessageAttribute.1.Name=n\
                     &SendMessageBatchRequestEntry.1.MessageAttribute.1.Value.DataType=Number\
                     &SendMessageBatchRequestEntry.1.MessageAttribute.1.Value.StringValue=7";
        let attributes = json!({ "n": { "DataType": "Number", "StringValue": "7" } });
        let expected = json!({
            "QueueUrl": "http://h/1/q",
            "AttributeNames": ["All", "Policy", "X"],
            "Attributes": { "DelaySeconds": "5" },
            "Tags": { "team": "a b" },
            "Entries": [{ "Id": "one", "MessageBody": "body", "MessageAttributes": attributes }],
        });
        assert_eq!(decoded(query), Ok(expected));
    }

    #[test]
    fn the_lists_and_maps_of_sns_have_a_word_before_the_number() {
        let query = "Attributes.entry.1.key=RawMessageDelivery&Attributes.entry.1.value=true\
                     &MessageAttributes.entry.1.Name=n&MessageAttributes.entry.1.Value.DataType=String\
                     &MessageAttributes.entry.1.Value.StringValue=v\
                     &Tags.member.1.Key=k&Tags.member.1.Value=v&TagKeys.member.1=k";
        let expected = json!({
            "Attributes": { "RawMessageDelivery": "true" },
            "MessageAttributes": { "n": { "DataType": "String", "StringValue": "v" } },
            "Tags": [{ "Key": "k", "Value": "v" }],
            "TagKeys": ["k"],
        });
        assert_eq!(decoded(query), Ok(expected));
    }

    #[test]
    fn contradictions_and_deep_names_are_refused() {
        assert!(decoded("A=1&A=2").is_err());
        assert!(decoded("A=1&A.b=2").is_err());
        assert!(decoded(&format!("A{}=1", ".a".repeat(NESTING_MAX + 1))).is_err());
        let many: String = (0..=PARAMETERS_MAX).map(|number| format!("A.{number}=1&")).collect();
        assert!(decoded(&many).is_err());
    }

    proptest! {
        #[test]
        fn any_query_is_decoded_or_refused(
            query in "([A-Za-z.]{0,6}(Tag|Entry|member|entry)?[.0-9]{0,4}=?[a-z%&]{0,3}&){0,20}"
        ) {
            drop(decoded(&query));
        }
    }
}
