//! Responses of the Query protocol.

use phalanx_gateway::quote::write_xml_text;
use serde_json::{Map, Value};

use super::errors::ApiError;
use super::members;

/// Media type of responses.
pub const CONTENT_TYPE: &str = "text/xml";

/// How a service writes lists and maps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dialect {
    /// Each item is an element beside the other members: `<Message>..</Message><Message>..</Message>`.
    Sqs,
    /// Items are inside an element for the list: `<Topics><member>..</member></Topics>`.
    Sns,
}

impl Dialect {
    fn namespace(self) -> &'static str {
        match self {
            Self::Sqs => "http://queue.amazonaws.com/doc/2012-11-05/",
            Self::Sns => "http://sns.amazonaws.com/doc/2010-03-31/",
        }
    }
}

/// The response to an action.
#[must_use]
pub fn response(dialect: Dialect, action: &str, result: &Value, request_id: &str) -> String {
    let mut writer = Writer { xml: String::new(), dialect, action };
    writer
        .xml
        .push_str(&format!("<?xml version=\"1.0\"?><{action}Response xmlns=\"{}\">", dialect.namespace()));
    writer.element(&format!("{action}Result"), result);
    writer.element("ResponseMetadata", &serde_json::json!({ "RequestId": request_id }));
    writer.xml.push_str(&format!("</{action}Response>"));
    writer.xml
}

/// The response when an action failed.
#[must_use]
pub fn error(dialect: Dialect, error: &ApiError, request_id: &str) -> String {
    let fault = if error.error.is_sender_fault() { "Sender" } else { "Receiver" };
    let detail = if dialect == Dialect::Sqs { "<Detail/>" } else { "" };
    let mut text = String::new();
    write_xml_text(&error.message, &mut text);
    format!(
        "<?xml version=\"1.0\"?><ErrorResponse xmlns=\"{}\"><Error><Type>{fault}</Type><Code>{}</Code>\
         <Message>{text}</Message>{detail}</Error><RequestId>{request_id}</RequestId></ErrorResponse>",
        dialect.namespace(),
        error.error.code,
    )
}

struct Writer<'a> {
    xml: String,
    dialect: Dialect,
    action: &'a str,
}

impl Writer<'_> {
    fn element(&mut self, name: &str, content: &Value) {
        if content.is_null() || content.as_object().is_some_and(Map::is_empty) {
            self.xml.push_str(&format!("<{name}/>"));
            return;
        }
        self.xml.push_str(&format!("<{name}>"));
        match content {
            Value::Object(members) => self.structure(members),
            Value::Array(items) => items.iter().for_each(|item| self.element("member", item)),
            Value::String(text) => write_xml_text(text, &mut self.xml),
            Value::Null | Value::Bool(_) | Value::Number(_) => self.xml.push_str(&content.to_string()),
        }
        self.xml.push_str(&format!("</{name}>"));
    }

    fn structure(&mut self, content: &Map<String, Value>) {
        for (name, value) in content {
            match (self.dialect, value) {
                (_, Value::Null) => {}
                (Dialect::Sqs, Value::Array(items)) => {
                    let item_name = match members::by_json(name) {
                        Some(member) => member.item.to_owned(),
                        // `Successful`: each batch action has its own name for it.
                        None => format!("{}ResultEntry", self.action),
                    };
                    items.iter().for_each(|item| self.element(&item_name, item));
                }
                (Dialect::Sqs, Value::Object(entries)) => match members::by_json(name) {
                    Some(members::Member { item, map: Some(names), .. }) => {
                        self.entries(item, entries, names)
                    }
                    _ => self.element(name, value),
                },
                (Dialect::Sns, Value::Object(entries)) if name == "Attributes" => {
                    self.xml.push_str("<Attributes>");
                    self.entries("entry", entries, ("key", "value"));
                    self.xml.push_str("</Attributes>");
                }
                _ => self.element(name, value),
            }
        }
    }

    fn entries(&mut self, item: &str, entries: &Map<String, Value>, (key_name, value_name): (&str, &str)) {
        for (key, value) in entries {
            self.xml.push_str(&format!("<{item}><{key_name}>"));
            write_xml_text(key, &mut self.xml);
            self.xml.push_str(&format!("</{key_name}>"));
            self.element(value_name, value);
            self.xml.push_str(&format!("</{item}>"));
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::errors::QUEUE_DOES_NOT_EXIST;
    use super::*;

    #[test]
    fn lists_and_maps_of_sqs_are_flattened() {
        let attribute = json!({ "n": { "DataType": "String", "StringValue": "v" } });
        let result = json!({ "Messages": [{ "Body": "<a>\r\n&", "MessageAttributes": attribute }] });
        let xml = response(Dialect::Sqs, "ReceiveMessage", &result, "id");
        assert_eq!(
            xml,
            "<?xml version=\"1.0\"?>\
             <ReceiveMessageResponse xmlns=\"http://queue.amazonaws.com/doc/2012-11-05/\">\
             <ReceiveMessageResult><Message><Body>&lt;a&gt;&#xD;\n&amp;</Body>\
             <MessageAttribute><Name>n</Name><Value><DataType>String</DataType>\
             <StringValue>v</StringValue></Value></MessageAttribute></Message></ReceiveMessageResult>\
             <ResponseMetadata><RequestId>id</RequestId></ResponseMetadata></ReceiveMessageResponse>"
        );
    }

    #[test]
    fn results_of_batches_have_the_name_of_their_action() {
        let result = json!({ "Successful": [{ "Id": "a" }], "Failed": [{ "Id": "b", "SenderFault": true }] });
        let xml = response(Dialect::Sqs, "DeleteMessageBatch", &result, "id");
        assert!(
            xml.contains("<DeleteMessageBatchResultEntry><Id>a</Id></DeleteMessageBatchResultEntry>"),
            "{xml}"
        );
        assert!(xml.contains("<BatchResultErrorEntry><Id>b</Id><SenderFault>true</SenderFault>"), "{xml}");
    }

    #[test]
    fn lists_and_maps_of_sns_have_elements_of_their_own() {
        let result = json!({ "Attributes": { "Owner": "1" }, "Topics": [{ "TopicArn": "t" }] });
        let xml = response(Dialect::Sns, "X", &result, "id");
        assert!(
            xml.contains("<Attributes><entry><key>Owner</key><value>1</value></entry></Attributes>"),
            "{xml}"
        );
        assert!(xml.contains("<Topics><member><TopicArn>t</TopicArn></member></Topics>"), "{xml}");
    }

    #[test]
    fn an_error_names_its_code_and_who_is_to_blame() {
        let xml = error(Dialect::Sqs, &QUEUE_DOES_NOT_EXIST.with("no <q>"), "id");
        assert!(
            xml.contains("<Type>Sender</Type><Code>AWS.SimpleQueueService.NonExistentQueue</Code>"),
            "{xml}"
        );
        assert!(xml.contains("<Message>no &lt;q&gt;</Message>"), "{xml}");
    }
}
