//! Recognises the retries of an SDK's call (ADR 0100).
//!
//! All attempts of a call have the same invocation id. But AWS uses it only in logs, so other calls may have
//! it too: tests fix it, and the copies of a restored process draw the same ones. A request is therefore a
//! retry only if it equals the earlier one, and its SDK does not call it the first attempt.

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

/// What an SDK says about one attempt of its call.
pub(crate) struct Invocation {
    id: String,
    /// A hash of the path, the query and the body.
    content: Id,
    is_first_attempt: bool,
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

    /// The id under which Phalanx recognises a retry. All attempts of an SDK's call have the same one.
    pub(crate) fn request_id(&self, action: &str, address: &QueueAddress) -> Id {
        match self.request_ids(action, address) {
            Some((Some(shared), _) | (None, shared)) => shared,
            None => address.client.random_id(),
        }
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
        let (older, whole) = self.request_ids(action, address).unzip();
        for id in older.flatten().into_iter().chain(whole) {
            label(id, &mut messages);
            let receipt = self.state.publisher.send(SendRequest { id, ..request }, messages.clone()).await?;
            let is_own = !receipt.is_repeated
                || (self.may_be_retry()
                    && (Some(id) == whole || Box::pin(self.are_stored(address, &messages, &receipt)).await));
            if is_own {
                return Ok(receipt);
            }
        }
        label(request.id, &mut messages);
        self.state.publisher.send(request, messages).await
    }

    /// The id that older gateways derive, while they may run, and the id that also depends on the content.
    fn request_ids(&self, action: &str, address: &QueueAddress) -> Option<(Option<Id>, Id)> {
        let invocation = self.invocation.as_ref()?;
        let caller = self.caller.as_deref().unwrap_or_default();
        let older = hashed_id(&[&invocation.id, caller, action, &address.account, &address.name]);
        let whole = hashed_id(&[&older.to_string(), &invocation.content.to_string()]);
        Some(((!self.state.features.has(Feature::WholeRequestIds)).then_some(older), whole))
    }

    /// Whether the receipt is that of these messages. If they have been consumed, nothing proves it, and a
    /// duplicate is better than a loss.
    async fn are_stored(&self, address: &QueueAddress, messages: &[Message], receipt: &SendReceipt) -> bool {
        let sequences: Vec<u64> = receipt.sent.iter().map(|sent| sent.sequence).collect();
        let peek = Peek { max_messages: sequences.len() as u32, sequences, ..Peek::default() };
        let Ok(page) = self.own_client(address).admin().peek(&address.name, peek).await else { return false };
        let is_same = |stored: &Message, new: &Message| {
            (&stored.body, &stored.headers, &stored.group, stored.delay)
                == (&new.body, &new.headers, &new.group, new.delay)
        };
        page.messages.len() == messages.len()
            && page.messages.iter().zip(messages).all(|(peeked, new)| is_same(&peeked.message, new))
    }
}
