//! Where Phalanx keeps the properties that rules name.

use phalanx_client::headers::{self, amqp10, dead_letter, servicebus};
use phalanx_gateway::quote::filter_name;

pub(super) enum Property {
    /// A user property, with the name of its header.
    User(String),
    Header(&'static str),
    TextField(&'static str),
    /// Both the ordering key and a header.
    SessionId,
    TimeToLive,
    ScheduledEnqueueTime,
    /// A read-only property, with the operand that has its value at publish time.
    ReadOnly(String),
}

/// The operand for a header in any case, with its type.
fn typed_header(name: &str) -> String {
    format!("${}", filter_name(name))
}

impl Property {
    pub(super) fn user(name: &str) -> Result<Self, String> {
        if name.is_empty() {
            return Err("a property needs a name".to_owned());
        }
        // Filters ignore case, so no spelling may lead to a private header.
        let folded: String = name.chars().filter_map(|c| c.to_lowercase().next()).collect();
        let name = if headers::is_private(&folded) { &folded } else { name };
        Ok(Self::User(headers::stored_name(name).into_owned()))
    }

    pub(super) fn system(name: &str) -> Result<Self, String> {
        Ok(match name.to_ascii_lowercase().as_str() {
            "messageid" => Self::Header(amqp10::MESSAGE_ID),
            "label" | "subject" => Self::Header(amqp10::SUBJECT),
            "to" => Self::Header(amqp10::TO),
            "replytosessionid" => Self::Header(amqp10::REPLY_TO_GROUP_ID),
            "partitionkey" => Self::Header(servicebus::PARTITION_KEY),
            "correlationid" => Self::TextField("@correlation_id"),
            "replyto" => Self::TextField("@reply_to"),
            "contenttype" => Self::TextField("@content_type"),
            "sessionid" => Self::SessionId,
            "timetolive" => Self::TimeToLive,
            "scheduledenqueuetimeutc" | "scheduledenqueuetime" => Self::ScheduledEnqueueTime,
            "enqueuedtimeutc" | "enqueuedtime" => Self::ReadOnly("@sent_at".into()),
            "expiresatutc" | "expiresat" => Self::ReadOnly("(@sent_at + @ttl)".into()),
            "sequencenumber" | "enqueuedsequencenumber" => Self::ReadOnly("@sequence".into()),
            "size" => Self::ReadOnly("@body_bytes".into()),
            "deliverycount" => Self::ReadOnly("0".into()),
            "deadlettersource" => Self::ReadOnly(typed_header(dead_letter::QUEUE)),
            _ => return Err(format!("rules know no system property '{name}'")),
        })
    }

    pub(super) fn operand(&self) -> String {
        match self {
            Self::User(name) => typed_header(name),
            Self::Header(name) => format!("${name}"),
            Self::TextField(field) => (*field).to_owned(),
            Self::SessionId => "@group".to_owned(),
            Self::TimeToLive => "@ttl".to_owned(),
            Self::ScheduledEnqueueTime => "@deliver_at".to_owned(),
            Self::ReadOnly(operand) => operand.clone(),
        }
    }

    /// The actions that set it to an operand, or remove it.
    pub(super) fn assignment(&self, operand: Option<&str>) -> Result<String, String> {
        let assign = |target: &str| match operand {
            Some(operand) => format!("set {target} = {operand}"),
            None => format!("remove {target}"),
        };
        match self {
            Self::ReadOnly(_) => Err("this system property cannot be changed".to_owned()),
            Self::Header(name) => Ok(assign(name)),
            Self::SessionId => Ok(format!("{} set {} = @group", assign("@group"), amqp10::GROUP_ID)),
            // Deliveries do not have these fields, so a header tells the receiver. It is empty for none.
            Self::TimeToLive => Ok(format!("{} set ${} = @ttl", assign("@ttl"), servicebus::TTL_MS)),
            Self::ScheduledEnqueueTime => {
                Ok(format!("{} set ${} = @deliver_at", assign("@deliver_at"), servicebus::SCHEDULED_MS))
            }
            _ => Ok(assign(&self.operand())),
        }
    }
}
