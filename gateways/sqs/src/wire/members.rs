//! Members whose names and forms differ between JSON and the Query protocol of SQS.
//!
//! JSON has a list `AttributeNames`, Query has `AttributeName.1`, `AttributeName.2`. JSON has a map `Tags`,
//! Query has `Tag.1.Key` and `Tag.1.Value`. The same table serves requests and responses.

/// A member that is a list or a map.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Member {
    /// The member's name in JSON.
    pub json: &'static str,
    /// The name of each item in the Query protocol and in XML.
    pub item: &'static str,
    /// The names of the key and the value, if the member is a map.
    pub map: Option<(&'static str, &'static str)>,
}

const fn list(json: &'static str, item: &'static str) -> Member {
    Member { json, item, map: None }
}

const fn map(json: &'static str, item: &'static str, key: &'static str) -> Member {
    Member { json, item, map: Some((key, "Value")) }
}

/// All such members. A response has `queueUrls` or `QueueUrls`, which XML does not tell apart.
const MEMBERS: &[Member] = &[
    list("AttributeNames", "AttributeName"),
    list("MessageAttributeNames", "MessageAttributeName"),
    list("MessageSystemAttributeNames", "MessageSystemAttributeName"),
    list("TagKeys", "TagKey"),
    list("AWSAccountIds", "AWSAccountId"),
    list("Actions", "ActionName"),
    list("Entries", "SendMessageBatchRequestEntry"),
    list("Entries", "DeleteMessageBatchRequestEntry"),
    list("Entries", "ChangeMessageVisibilityBatchRequestEntry"),
    list("QueueUrls", "QueueUrl"),
    list("queueUrls", "QueueUrl"),
    list("Messages", "Message"),
    list("Failed", "BatchResultErrorEntry"),
    list("Results", "ListMessageMoveTasksResultEntry"),
    map("Attributes", "Attribute", "Name"),
    map("MessageAttributes", "MessageAttribute", "Name"),
    map("MessageSystemAttributes", "MessageSystemAttribute", "Name"),
    map("Tags", "Tag", "Key"),
];

/// The member that a request's parameter belongs to, such as `AttributeName` of `AttributeName.1`.
#[must_use]
pub fn by_item(item: &str) -> Option<Member> {
    // `QueueUrl` and `Message` are members of their own in requests.
    MEMBERS.iter().find(|member| member.item == item && !matches!(item, "QueueUrl" | "Message")).copied()
}

/// How a member of a response is written.
#[must_use]
pub fn by_json(json: &str) -> Option<Member> {
    MEMBERS.iter().find(|member| member.json == json).copied()
}
