//! The texts for operators that name a protocol, and the recognition of names that need such a text. No
//! decision depends on them.

use super::NameForm;
use super::stored::{HASHED_SUBSCRIPTION_PREFIX, KEPT_NAME_BYTES_MIN, PLAIN_NAME_BYTES_MAX, TOPIC_TREE_NAME};

/// Only a gateway's own permission allows a call.
pub const PERMISSION_ALLOWS: &str = "a permission allows this to RabbitMQ's clients, and to no others";
/// A rule allows a call, and a gateway's own permission does not.
pub const PERMISSION_LACKS: &str = "with a password imported from RabbitMQ: no, the permission lacks it";
/// A gateway's own permission allows a purge, although it lacks `manage`.
pub const PERMISSION_ALLOWS_PURGE: &str = "for a purge by RabbitMQ's clients: yes, the permission has `read`";
/// Who reads a partition.
pub const LOG_READERS: &str = "Kafka's consumers, which need `browse`";
/// Who subscribes to a topic string or a native topic.
pub const TOPIC_SUBSCRIBERS: &str = "subscribers of JMS (check `receive`)";
/// Why a password was not accepted.
pub const WRONG_PASSWORD: &str = "the user name or the password is wrong, or the password was imported \
    from RabbitMQ: that holds only for RabbitMQ's protocols, until an administrator runs \
    `phalanx access password`";
/// What to do about a binding whose target is gone.
pub const TARGET_DELETED: &str = "the target of a binding was deleted: its messages wait until you delete \
    the binding, or for IBM MQ and SNS until you create the queue again";
/// The names of other systems that people put into passwords, between spaces.
pub const SYSTEM_NAMES: &str = "rabbitmq kafka";

/// Describes an object for a message, with its unambiguous name in rules.
#[must_use]
pub fn describe(stored: &str) -> String {
    match NameForm::parse(stored) {
        Some((form, name)) => format!("the {} `{}`", form.title(), form.rule_name(name)),
        None => format!("`{stored}`"),
    }
}

/// Warns about an address, such as a URL or an ARN, by which clients know an object but rules do not.
#[must_use]
pub fn about_address(name: &str) -> Option<String> {
    let last = name.rsplit(['/', ':']).next().unwrap_or_default();
    let segments: Vec<&str> = name.split('/').collect();
    let right = match segments[..] {
        ["projects", _, "*"]
        | ["projects", _, "topics" | "schemas", _]
        | ["", "queues" | "exchanges" | "queue" | "exchange", _] => last.to_owned(),
        ["projects", _, "subscriptions", _] => NameForm::Subscription.stored_name(last),
        ["projects", _, "snapshots", _] => NameForm::Snapshot.stored_name(last),
        ["topic:", "", ..] => NameForm::TopicString.stored_name(&segments[2..].join("/")),
        ["sb:" | "amqp:" | "amqps:", "", _, ..] => segments[3..].join("/"),
        _ if name.starts_with("arn:") || name.contains("://") => last.to_owned(),
        _ if name.len() > PLAIN_NAME_BYTES_MAX => {
            let kept = &name[..name.floor_char_boundary(KEPT_NAME_BYTES_MIN)];
            return Some(format!("SNS and Pub/Sub shorten so long a name: for them, write `{kept}*`"));
        }
        _ => return None,
    };
    Some(format!("rules do not know addresses: write `{right}`, in the namespace of the object"))
}

/// Warns about the denial of a name that clients are not checked against.
#[must_use]
pub fn about_denied_name(name: &str) -> Option<&'static str> {
    if name == TOPIC_TREE_NAME || name.starts_with(HASHED_SUBSCRIPTION_PREFIX) {
        return Some("JMS clients still publish, and use their own subscriptions: deny `topic:*`");
    }
    (name == "amq.default").then_some("for RabbitMQ's default exchange, rules name the queues")
}

/// Warns if clients know one of `stored_names` as the JMS subscription `name`.
pub fn about_hashed_subscription<'a>(
    name: &str,
    mut stored_names: impl Iterator<Item = &'a str>,
) -> Option<String> {
    let label = name.replace(|letter: char| !letter.is_ascii_alphanumeric() && !".:-".contains(letter), "_");
    stored_names.find_map(|stored| {
        let (stem, _) = stored.rsplit_once('.')?;
        let before = stem.strip_suffix(label.as_str())?;
        (before == HASHED_SUBSCRIPTION_PREFIX || before.ends_with(':')).then(|| {
            format!(
                "rules call this JMS subscription `{stem}.*`; its creator needs only a right on its topic"
            )
        })
    })
}

/// Warns about a denied prefix that covers topics, and not the groups and transactional ids of such names.
#[must_use]
pub fn about_open_groups(prefix: &str) -> String {
    let group = NameForm::Group.stored_name(prefix);
    let id = NameForm::TransactionalId.stored_name(prefix);
    format!("it denies Kafka's topics: for groups and ids, deny `{group}*` and `{id}*`")
}

/// Warns about a rule that names a subscription of a [`NameForm::NotificationTopic`].
#[must_use]
pub fn about_notification_subscriptions(topic: &str) -> String {
    format!("for the subscriptions of SNS, rules name the topic: `{topic}`")
}

/// Why a cluster with these topics must not rise to `level`.
pub(crate) fn about_dormant_limits(level: u32, names: &[&str]) -> String {
    format!(
        "at feature level {level}, older nodes would delete or refuse records of Kafka topics such as \
         {names:?}, by settings that have had no effect: first give all nodes the newer version"
    )
}
