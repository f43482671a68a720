//! Recognises the retries of an SDK's call (ADR 0100).
//!
//! All attempts of a call have the same invocation id. But AWS uses it only in logs, so other calls may have
//! it too: tests fix it, and the copies of a restored process draw the same ones. A request is therefore a
//! retry only if it equals the earlier one, and its SDK does not call it the first attempt.

use std::time::Duration;

use http::request::Parts;
use phalanx_client::{Error, Id, Message, Peek, SendReceipt};
use phalanx_gateway::publish::SendRequest;
use phalanx_levels::Feature;

use crate::call::{Call, QueueAddress, hashed_bytes, hashed_id};

/// The header whose value is the same in all attempts of an SDK's call.
const INVOCATION_ID: &str = "amz-sdk-invocation-id";
/// Such as `attempt=1; max=3`.
const ATTEMPT: &str = "amz-sdk-request";
/// Such as `0/0/500`, which begins with the number of earlier attempts. Older SDKs for Java send it.
const RETRY: &str = "amz-sdk-retry";
/// How long a queue remembers the id of a request.
const REQUEST_WINDOW: Duration = Duration::from_secs(120);

/// What an SDK says about one attempt of its call.
pub(crate) struct Invocation {
    id: String,
    /// A hash of the path, the query and the body.
    content: Id,
    is_first_attempt: bool,
}

/// The request ids that follow from an invocation id.
#[derive(Clone, Copy)]
struct RequestIds {
    /// The id that version 0.3 derives. It does not depend on the request's content.
    bare: Id,
    /// The id that only equal requests share.
    whole: Id,
}

/// What a send does with one of its ids.
enum IdUse {
    /// Asks for the receipt of an earlier send, and stores nothing.
    LookUp,
    Send,
}

impl Invocation {
    /// `None` if the client does not mark its calls.
    pub(crate) fn of(head: &Parts, body: &[u8]) -> Option<Self> {
        let header = |name| head.headers.get(name).and_then(|value| value.to_str().ok());
        let id = header(INVOCATION_ID)?.to_owned();
        let is_first_attempt = match header(ATTEMPT) {
            Some(fields) => fields.split(';').any(|field| field.trim() == "attempt=1"),
            None => header(RETRY).is_some_and(|counts| counts.starts_with("0/")),
        };
        let target = head.uri.path_and_query().map_or("", |target| target.as_str());
        Some(Self { id, content: hashed_bytes([target.as_bytes(), body]), is_first_attempt })
    }
}

impl Call {
    /// Whether an SDK may have made this call before.
    pub(crate) fn may_be_retry(&self) -> bool {
        self.invocation.as_ref().is_some_and(|invocation| !invocation.is_first_attempt)
    }

    /// An id that all attempts of an SDK's call have, in every version. Other calls may have it too, so its
    /// user must check that what it finds under this id fits the call.
    pub(crate) fn request_id(&self, action: &str, address: &QueueAddress) -> Id {
        self.request_ids(action, address).map_or_else(|| address.client.random_id(), |ids| ids.bare)
    }

    /// Stores the messages of a call, unless an earlier attempt has. `label` gets the request id under which
    /// they are about to be sent.
    pub(crate) async fn send_once(
        &self,
        action: &str,
        address: &QueueAddress,
        may_span_parts: bool,
        mut messages: Vec<Message>,
        mut label: impl FnMut(Id, &mut [Message]),
    ) -> Result<SendReceipt, Error> {
        let request = SendRequest::new(&address.client, self.caller.as_deref(), &address.name);
        let request = SendRequest { may_span_parts, ..request };
        if let Some(ids) = self.request_ids(action, address) {
            for (id, id_use) in self.id_uses(ids) {
                label(id, &mut messages);
                let receipt = match id_use {
                    IdUse::LookUp => Box::pin(address.client.find_receipt(&address.name, id)).await?,
                    IdUse::Send => Some(
                        self.state.publisher.send(SendRequest { id, ..request }, messages.clone()).await?,
                    ),
                };
                let Some(receipt) = receipt else { continue };
                let is_own = !receipt.is_repeated
                    || (self.may_be_retry()
                        && (id == ids.whole
                            || Box::pin(self.may_be_receipt_of(&receipt, address, &messages)).await?));
                if is_own {
                    return Ok(receipt);
                }
            }
        }
        label(request.id, &mut messages);
        self.state.publisher.send(request, messages).await
    }

    fn request_ids(&self, action: &str, address: &QueueAddress) -> Option<RequestIds> {
        let invocation = self.invocation.as_ref()?;
        let caller = self.caller.as_deref().unwrap_or_default();
        let bare = hashed_id(&[&invocation.id, caller, action, &address.account, &address.name]);
        let whole = hashed_id(&[&bare.to_string(), &invocation.content.to_string()]);
        Some(RequestIds { bare, whole })
    }

    /// What a send does with its ids, in order, until it has a receipt of its own.
    fn id_uses(&self, RequestIds { bare, whole }: RequestIds) -> impl Iterator<Item = (Id, IdUse)> + use<> {
        let features = &self.state.features;
        // The retry of this attempt may reach a gateway of version 0.3, which knows only the bare id.
        let sends_bare = !features.is_supported(Feature::WholeRequestIds);
        // The gateway of an earlier attempt may have decided otherwise.
        let looks_up = self.may_be_retry() && !features.has_had_for(Feature::WholeRequestIds, REQUEST_WINDOW);
        let other = if sends_bare { whole } else { bare };
        let look_up = looks_up.then_some((other, IdUse::LookUp));
        look_up.into_iter().chain(sends_bare.then_some((bare, IdUse::Send))).chain([(whole, IdUse::Send)])
    }

    /// Whether a receipt that was found under the bare id can be that of these messages. Those that have been
    /// consumed cannot be compared, and count as equal, as they do for the gateways that make this id needed.
    async fn may_be_receipt_of(
        &self,
        receipt: &SendReceipt,
        address: &QueueAddress,
        messages: &[Message],
    ) -> Result<bool, Error> {
        if receipt.sent.len() != messages.len() {
            return Ok(false);
        }
        let sequences: Vec<u64> = receipt.sent.iter().map(|sent| sent.sequence).collect();
        let peek = Peek { max_messages: sequences.len() as u32, sequences, ..Peek::default() };
        let page = match self.own_client(address).admin().peek(&address.name, peek).await {
            // Unlike after an outage, a later retry could not compare them either.
            Err(Error::Invalid { .. }) => return Ok(true),
            page => page?,
        };
        let is_same = |stored: &Message, new: &Message| {
            (&stored.body, &stored.headers, &stored.group, stored.delay)
                == (&new.body, &new.headers, &new.group, new.delay)
        };
        Ok(receipt.sent.iter().zip(messages).all(|(sent, new)| {
            let stored = page.messages.iter().find(|peeked| peeked.sequence == sent.sequence);
            stored.is_none_or(|stored| is_same(&stored.message, new))
        }))
    }
}
