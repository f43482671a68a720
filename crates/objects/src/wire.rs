//! The JSON encoding of questions and replies, which nodes relay without parsing.
//!
//! The two ends may run different versions, so a new field needs `#[serde(default)]`.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use phalanx_client::gateways::{
    AskGatewayRequest, GATEWAY_ANSWER_BYTES_MAX, GatewayAnswer, GatewayChange, GatewayOutcome,
};
use serde::{Deserialize, Serialize};

use crate::{
    Change, Definition, Detail, Export, Footprint, Inputs, ObjectError, ObjectId, Outcome, Page, Query,
};

/// A call of [`Objects`](crate::Objects), with its arguments.
#[derive(Debug, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the calls describe them")]
pub enum Question {
    List(Query),
    Describe(ObjectId),
    Act { id: ObjectId, action: String, inputs: Inputs, is_preview: bool },
    Export { namespace: String, skip: usize },
    Apply { namespace: String, definition: Definition, is_dry_run: bool },
    Remove(ObjectId),
    Footprint { namespace: String, definition: Definition },
}

/// The reply of one gateway.
#[derive(Debug, Serialize, Deserialize)]
pub enum Reply {
    /// The reply to [`Question::List`].
    Page(Page),
    /// The reply to [`Question::Describe`].
    Detail(Box<Detail>),
    /// The reply to [`Question::Act`].
    Outcome(Outcome),
    /// The reply to [`Question::Export`].
    Export(ExportPart),
    /// The reply to [`Question::Apply`] and [`Question::Remove`].
    Change(Change),
    /// The reply to [`Question::Footprint`].
    Footprint(Footprint),
    /// The kind is local, so the question must be sent to all gateways. This gateway did nothing.
    AskAll,
    /// The error reply to any question.
    Failed(ObjectError),
}

/// As much of an export as fits into one reply.
#[derive(Debug, Serialize, Deserialize)]
pub struct ExportPart {
    pub(crate) export: Export,
    pub(crate) has_more: bool,
    /// Hash of the names in the whole export. Parts can be combined only if their fingerprints are equal.
    pub(crate) fingerprint: u64,
}

impl Question {
    /// The request that asks one gateway.
    #[must_use]
    pub fn to_request(&self, protocol: &str) -> AskGatewayRequest {
        let body = serde_json::to_vec(self).expect("all map keys are strings").into();
        AskGatewayRequest { protocol: protocol.to_owned(), body, to_all: false, change: self.change() }
    }

    /// Decodes a request.
    ///
    /// # Errors
    /// The request is malformed, or the change that it declares for the audit log differs from what it asks
    /// for.
    pub fn from_request(request: &AskGatewayRequest) -> Result<Self, ObjectError> {
        let question: Self = serde_json::from_slice(&request.body).map_err(|error| {
            ObjectError::Invalid(format!("the gateway cannot read the request (is it older?): {error}"))
        })?;
        if question.change() != request.change {
            return Err(ObjectError::Invalid(
                "the request does not say what its question changes".to_owned(),
            ));
        }
        Ok(question)
    }

    /// The kind of object that the question is about.
    #[must_use]
    pub fn kind(&self) -> Option<&str> {
        match self {
            Self::List(query) => Some(&query.kind),
            Self::Describe(id) | Self::Act { id, .. } | Self::Remove(id) => Some(&id.kind),
            Self::Apply { definition, .. } | Self::Footprint { definition, .. } => Some(&definition.kind),
            Self::Export { .. } => None,
        }
    }

    /// The change to record in the audit log. Both ends compute and compare it, so its wording must not
    /// change.
    fn change(&self) -> Option<GatewayChange> {
        let (action, namespace, name) = match self {
            Self::Act { id, action, is_preview: false, .. } => (action.as_str(), &id.namespace, &id.name),
            Self::Apply { namespace, definition, is_dry_run: false } => {
                ("apply", namespace, &definition.name)
            }
            Self::Remove(id) => ("delete", &id.namespace, &id.name),
            Self::List(_)
            | Self::Describe(_)
            | Self::Export { .. }
            | Self::Act { .. }
            | Self::Footprint { .. }
            | Self::Apply { .. } => return None,
        };
        let action = format!("{action} {}", self.kind()?);
        Some(GatewayChange { namespace: namespace.clone(), name: name.clone(), action })
    }
}

impl Reply {
    /// The part of an export that follows its first `skip` definitions.
    #[must_use]
    pub fn export_part(mut export: Export, skip: usize) -> Self {
        let mut hasher = DefaultHasher::new();
        export.definitions.iter().for_each(|one| (&one.kind, &one.name).hash(&mut hasher));
        export.definitions.drain(..skip.min(export.definitions.len()));
        Self::Export(ExportPart { export, has_more: false, fingerprint: hasher.finish() })
    }

    /// The outcome to record in the audit log, if the question was a change.
    #[must_use]
    pub fn outcome(&self) -> GatewayOutcome {
        match self {
            Self::AskAll | Self::Change(Change::Unchanged) => GatewayOutcome::Unchanged,
            Self::Failed(ObjectError::Denied(_)) => GatewayOutcome::Denied,
            Self::Failed(ObjectError::Unavailable(_)) => GatewayOutcome::Unknown,
            Self::Failed(_) => GatewayOutcome::Refused,
            _ => GatewayOutcome::Done,
        }
    }

    /// Encodes the reply. A page or an export that is too large is cut, and the next question fetches the
    /// rest.
    #[must_use]
    pub fn encode(self) -> Vec<u8> {
        self.encode_within(GATEWAY_ANSWER_BYTES_MAX)
    }

    pub(crate) fn encode_within(mut self, bytes_max: usize) -> Vec<u8> {
        loop {
            let body = serde_json::to_vec(&self).expect("all map keys are strings");
            match &mut self {
                _ if body.len() <= bytes_max => return body,
                Self::Page(page) if page.objects.len() > 1 => page.truncate(page.objects.len() / 2),
                Self::Export(part) if part.export.definitions.len() > 1 => {
                    part.export.definitions.truncate(part.export.definitions.len() / 2);
                    part.has_more = true;
                }
                _ => {
                    let text =
                        format!("the answer has {} bytes: at most {bytes_max} can be sent", body.len());
                    return Self::Failed(ObjectError::Unavailable(text)).encode();
                }
            }
        }
    }

    pub(crate) fn decode(GatewayAnswer { node, body, .. }: &GatewayAnswer) -> Self {
        serde_json::from_slice(body).unwrap_or_else(|error| {
            Self::Failed(ObjectError::Unavailable(if body.is_empty() {
                format!("the gateway of node {node} did not answer")
            } else {
                format!("the answer of node {node} cannot be read (is it newer?): {error}")
            }))
        })
    }
}
