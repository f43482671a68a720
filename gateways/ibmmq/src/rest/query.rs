//! The query parameters of a request.

use std::time::Duration;

use phalanx_amqp10_wire::Value;
use phalanx_client::headers::amqp10::MESSAGE_ID;
use phalanx_gateway::message_ids::MessageIds;
use phalanx_gateway::quote::filter_string;

use super::route::{Operation, Route};
use crate::errors::{Error, Reason};
use crate::message::ids::{self, IdKind, Position};

const LIMIT_DEFAULT: usize = 10;

pub(super) struct Query {
    message_id: Option<Value>,
    correlation_id: Option<Value>,
    pub(super) wait: Duration,
    pub(super) limit: usize,
}

impl Query {
    /// Refuses what it does not know: a get with a misspelled id would take somebody else's message.
    pub(super) fn parse(text: &str, route: &Route) -> Result<Self, Error> {
        let mut query =
            Self { message_id: None, correlation_id: None, wait: Duration::ZERO, limit: LIMIT_DEFAULT };
        let selects = matches!(route.operation, Operation::Get | Operation::Browse | Operation::List);
        let mut seen = Vec::new();
        for (name, value) in form_urlencoded::parse(text.as_bytes()) {
            let invalid = |why: &str| Reason::Invalid.because(format!("The parameter '{name}' {why}."));
            let id = |kind| ids::parse(&value, kind, route.version).map_err(invalid);
            let number = || value.parse::<u32>().map_err(|_| invalid("must be 0 to 4294967295"));
            let folded = name.to_ascii_lowercase();
            match folded.as_str() {
                _ if seen.contains(&folded) => return Err(invalid("is given twice")),
                "messageid" if selects => query.message_id = id(IdKind::Message)?,
                "correlationid" if selects => query.correlation_id = id(IdKind::Correlation)?,
                "wait" if route.operation == Operation::Get => {
                    query.wait = Duration::from_millis(number()?.into());
                }
                "limit" if route.operation == Operation::List => query.limit = number()? as usize,
                _ => return Err(invalid("is not known for this request")),
            }
            seen.push(folded);
        }
        Ok(query)
    }

    /// The terms of a filter for the ids, in the forms for which the cluster has an index.
    pub(super) fn conditions(&self, ids: &MessageIds, queue_uid: u64) -> Vec<String> {
        let by_message_id = self.message_id.as_ref().map(|id| match Position::of(id) {
            Some(position) if position.is_in(ids, queue_uid) => format!("@sequence = {}", position.sequence),
            _ => is_id(&format!("$$\"{MESSAGE_ID}\""), id),
        });
        let by_correlation_id = self.correlation_id.as_ref().map(|id| is_id("@correlation_id", id));
        by_message_id.into_iter().chain(by_correlation_id).collect()
    }

    pub(super) fn names_position(&self) -> bool {
        self.message_id.as_ref().and_then(Position::of).is_some()
    }
}

fn is_id(operand: &str, id: &Value) -> String {
    let forms: Vec<String> = ids::stored_forms(id).iter().map(|text| filter_string(text)).collect();
    format!("{operand} in ({})", forms.join(", "))
}
