//! Attributes of topics. They are kept as annotations.

use phalanx_gateway::SettingEffect::{self, AsInOriginal, Different, Irrelevant};

use super::archive::{self, ARCHIVE_POLICY};
use crate::effect;
use crate::queue::attributes::{Form, MESSAGE_BYTES_MAX, check_value};
use crate::queue::{Arn, name};
use crate::sns::AttributeTexts;
use crate::sns::delivery_policy::TopicPolicy;
use crate::wire::json;

pub(super) const FIFO_TOPIC: &str = "FifoTopic";
pub(super) const POLICY: &str = "Policy";
pub(super) const DELIVERY_POLICY: &str = "DeliveryPolicy";
pub(super) const SIGNATURE_VERSION: &str = "SignatureVersion";
pub(super) const CONTENT_DEDUPLICATION: &str = "ContentBasedDeduplication";
pub(super) const THROUGHPUT_SCOPE: &str = "FifoThroughputScope";
pub(super) const MESSAGE_SIZE: &str = "MaximumMessageSize";

const NO_CLOUDWATCH: SettingEffect = Irrelevant("it is about logs in CloudWatch");

/// A star stands for each of [`FEEDBACK_SUBSCRIBERS`].
pub(crate) const ATTRIBUTES: &[(&str, Form, SettingEffect)] = &[
    (FIFO_TOPIC, Form::Flag, AsInOriginal),
    (CONTENT_DEDUPLICATION, Form::Flag, AsInOriginal),
    (THROUGHPUT_SCOPE, Form::Choice(&["Topic", "MessageGroup"]), AsInOriginal),
    (MESSAGE_SIZE, Form::Number(1_024, MESSAGE_BYTES_MAX), Different("the default is 1 MiB")),
    (DELIVERY_POLICY, Form::Json, AsInOriginal),
    (
        SIGNATURE_VERSION,
        Form::Choice(&["1", "2"]),
        Different("envelopes in queues are signed only if it is set"),
    ),
    (POLICY, Form::Json, effect::ACCESS_POLICY),
    ("KmsMasterKeyId", Form::Text, effect::ENCRYPTION),
    (ARCHIVE_POLICY, Form::Json, Different("`phalanx subscription seek` replays the archive")),
    ("DisplayName", Form::Text, Irrelevant("it is for e-mail and SMS")),
    ("TracingConfig", Form::Text, Irrelevant("the trace header is always passed on, and there is no X-Ray")),
    ("*SuccessFeedbackRoleArn", Form::Text, NO_CLOUDWATCH),
    ("*SuccessFeedbackSampleRate", Form::Text, NO_CLOUDWATCH),
    ("*FailureFeedbackRoleArn", Form::Text, NO_CLOUDWATCH),
];
const FEEDBACK_SUBSCRIBERS: [&str; 5] = ["SQS", "HTTP", "Lambda", "Firehose", "Application"];
/// What attributes mean while SNS does not show them.
const HIDDEN_DEFAULTS: [(&str, &str); 4] = [
    (CONTENT_DEDUPLICATION, "false"),
    (THROUGHPUT_SCOPE, "Topic"),
    (SIGNATURE_VERSION, "1"),
    ("TracingConfig", "PassThrough"),
];

/// Checks attributes that a client sets, and gives them the form in which they are read back.
pub(super) fn check(given: AttributeTexts, is_fifo: bool) -> Result<AttributeTexts, String> {
    let mut checked = AttributeTexts::new();
    for (name, value) in given {
        let is_named = |known: &str| FEEDBACK_SUBSCRIBERS.iter().any(|kind| known.replace('*', kind) == name);
        let (_, form, effect) =
            ATTRIBUTES.iter().find(|(known, ..)| is_named(known)).ok_or("AttributeName")?;
        effect::check_supported(*effect, &name, &value)?;
        let value = match check_value(*form, &value) {
            Some(value) => value,
            // Terraform says 0 for a version that its user has not set.
            None if value.is_empty() || (name == SIGNATURE_VERSION && value == "0") => String::new(),
            None => {
                return Err(format!("{name}: Invalid value [{}].", crate::wire::input::shortened(&value)));
            }
        };
        match (name.as_str(), value.as_str()) {
            (FIFO_TOPIC, flag) if !is_fifo || flag != "true" => return Err("AttributeName".to_owned()),
            (CONTENT_DEDUPLICATION, "true") | (THROUGHPUT_SCOPE, "MessageGroup") if !is_fifo => {
                return Err(format!("{name} can only be set for FIFO topics"));
            }
            (ARCHIVE_POLICY, text) if !json::means_the_same(text, "") => archive::check(text, is_fifo)?,
            (DELIVERY_POLICY, text) => drop(TopicPolicy::parse(text)?),
            _ => {}
        }
        checked.insert(name, value);
    }
    Ok(checked)
}

/// The stored attributes, and those that SNS shows without being told.
pub(super) fn with_defaults(mut attributes: AttributeTexts, arn: &Arn) -> AttributeTexts {
    let effective = delivery_policy(&attributes).effective_json().to_string();
    attributes.insert("EffectiveDeliveryPolicy".to_owned(), effective);
    attributes.entry("DisplayName".to_owned()).or_default();
    attributes
        .entry(POLICY.to_owned())
        .or_insert_with(|| super::permissions::default_policy(arn).to_string());
    if name::is_fifo(&arn.resource) {
        attributes.insert(FIFO_TOPIC.to_owned(), "true".to_owned());
        attributes.entry(CONTENT_DEDUPLICATION.to_owned()).or_insert_with(|| "false".to_owned());
    }
    attributes
}

/// Version 0.1 has stored any text, which then counts as none.
pub(super) fn delivery_policy(attributes: &AttributeTexts) -> TopicPolicy {
    attributes.get(DELIVERY_POLICY).and_then(|text| TopicPolicy::parse(text).ok()).unwrap_or_default()
}

/// Whether creating a topic again asks for nothing new.
pub(super) fn has_all(stored: AttributeTexts, wanted: &AttributeTexts, arn: &Arn) -> bool {
    let mut now =
        AttributeTexts::from(HIDDEN_DEFAULTS.map(|(name, value)| (name.to_owned(), value.to_owned())));
    now.extend(with_defaults(stored, arn));
    wanted.iter().all(|(name, value)| {
        value.is_empty() || json::means_the_same(now.get(name).map_or("", String::as_str), value)
    })
}
