//! The registry of gateways that are attached to this node, and of the open questions to them.
//!
//! Only a running gateway knows its own objects, such as its clients' connections. So each gateway process
//! keeps a stream open to a node, and the node relays operators' requests (`GatewayQuestion`) over it and
//! matches the responses (`GatewayAnswer`) by id.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use phalanx_proto::v1;
use tokio::sync::{mpsc, oneshot};
use tonic::Status;

use crate::auth::authorize::Principal;
use crate::status;

/// Maximum number of gateway processes that are attached to one node.
const ATTACHMENTS_MAX: usize = 64;
/// Maximum number of questions that one node relays at a time.
const QUESTIONS_MAX: usize = 256;
/// Maximum number of open questions of one caller, so that it cannot starve the others.
const QUESTIONS_PER_CALLER_MAX: usize = 64;
/// Retry delay that is suggested when one of these limits is reached.
const RETRY_AFTER: Duration = Duration::from_millis(100);

/// The gateways attached to this node. Clones share the same registry.
#[derive(Clone, Default)]
pub(crate) struct AttachedGateways(Arc<Mutex<Registry>>);

#[derive(Default)]
struct Registry {
    /// The last id that was given to an attachment, question or permit.
    last_id: u64,
    attachments: BTreeMap<u64, Attachment>,
    /// The caller of each open question.
    permits: BTreeMap<u64, Principal>,
}

/// One attached gateway process.
struct Attachment {
    protocols: Vec<String>,
    questions: mpsc::Sender<v1::GatewayQuestion>,
    /// The channel for the response to each open question, by the question's id.
    response_senders: BTreeMap<u64, oneshot::Sender<v1::GatewayAnswer>>,
}

/// A guard that keeps a process attached. Dropping it ends the stream of questions, and fails the open ones.
pub(crate) struct AttachmentGuard {
    gateways: AttachedGateways,
    id: u64,
}

/// A guard that counts one question against the limits until it is dropped.
pub(crate) struct QuestionPermit {
    gateways: AttachedGateways,
    id: u64,
}

impl AttachedGateways {
    /// Registers a process that serves `protocols`. Returns its guard and its stream of questions.
    pub(crate) fn attach(
        &self,
        protocols: Vec<String>,
    ) -> Result<(AttachmentGuard, mpsc::Receiver<v1::GatewayQuestion>), Status> {
        let mut registry = self.0.lock();
        if registry.attachments.len() >= ATTACHMENTS_MAX {
            return Err(status::overloaded(
                format!("limit of {ATTACHMENTS_MAX} gateways reached"),
                RETRY_AFTER,
            ));
        }
        let (questions, receiver) = mpsc::channel(QUESTIONS_MAX);
        let id = registry.next_id();
        registry
            .attachments
            .insert(id, Attachment { protocols, questions, response_senders: BTreeMap::new() });
        Ok((AttachmentGuard { gateways: self.clone(), id }, receiver))
    }

    pub(crate) fn protocols(&self) -> Vec<String> {
        self.0.lock().attachments.values().flat_map(|attachment| attachment.protocols.clone()).collect()
    }

    /// Admits one more question of this caller, or fails with `OVERLOADED`.
    pub(crate) fn permit(&self, principal: &Principal) -> Result<QuestionPermit, Status> {
        let mut registry = self.0.lock();
        let own_count = registry.permits.values().filter(|holder| holder.name() == principal.name()).count();
        if registry.permits.len() >= QUESTIONS_MAX || own_count >= QUESTIONS_PER_CALLER_MAX {
            return Err(status::overloaded("too many questions to gateways are open", RETRY_AFTER));
        }
        let id = registry.next_id();
        registry.permits.insert(id, principal.clone());
        Ok(QuestionPermit { gateways: self.clone(), id })
    }

    /// Sends a question to the newest gateway of its protocol, or with `to_all` to all of them. Returns a
    /// channel for each response. The channel of a gateway whose queue is full is closed immediately.
    pub(crate) fn ask(
        &self,
        principal: &Principal,
        request: &v1::AskGatewayRequest,
    ) -> Vec<oneshot::Receiver<v1::GatewayAnswer>> {
        let caller = if *principal == Principal::Anonymous { "" } else { principal.subject() };
        let mut registry = self.0.lock();
        let id = registry.next_id();
        // Prefer the newest attachment: an older one may be left over from a broken connection.
        let newest_first = registry.attachments.values_mut().rev();
        let serving = newest_first.filter(|attachment| attachment.protocols.contains(&request.protocol));
        let asked = serving.take(if request.to_all { ATTACHMENTS_MAX } else { 1 }).map(|attachment| {
            attachment.response_senders.retain(|_, response_sender| !response_sender.is_closed());
            let (response_sender, answer) = oneshot::channel();
            let question =
                v1::GatewayQuestion { id, caller: caller.to_owned(), request: Some(request.clone()) };
            if attachment.questions.try_send(question).is_ok() {
                attachment.response_senders.insert(id, response_sender);
            }
            answer
        });
        asked.collect()
    }
}

impl Registry {
    fn next_id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }
}

impl AttachmentGuard {
    /// Passes a response to the waiting caller, if this attachment was asked the question.
    pub(crate) fn answer(&self, question_id: u64, answer: v1::GatewayAnswer) {
        let mut registry = self.gateways.0.lock();
        if let Some(response_sender) =
            registry.attachments.get_mut(&self.id).and_then(|own| own.response_senders.remove(&question_id))
        {
            // The caller may have timed out.
            let _ = response_sender.send(answer);
        }
    }
}

impl Drop for AttachmentGuard {
    fn drop(&mut self) {
        self.gateways.0.lock().attachments.remove(&self.id);
    }
}

impl Drop for QuestionPermit {
    fn drop(&mut self) {
        self.gateways.0.lock().permits.remove(&self.id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_caller_cannot_take_all_permits_and_all_callers_have_a_limit() {
        let gateways = AttachedGateways::default();
        let take_all = |caller: usize| {
            let principal = Principal::Named(caller.to_string());
            std::iter::from_fn(|| gateways.permit(&principal).ok()).collect::<Vec<_>>()
        };
        let held: Vec<_> = (0..5).map(take_all).collect();
        assert_eq!(held.iter().map(Vec::len).collect::<Vec<_>>(), [64, 64, 64, 64, 0]);
        drop(held);
        assert_eq!(take_all(4).len(), 64);
    }

    #[test]
    fn a_gateway_cannot_answer_what_another_was_asked() {
        let gateways = AttachedGateways::default();
        let (asked, mut questions) = gateways.attach(vec!["a".into()]).unwrap();
        let (other, _) = gateways.attach(vec!["b".into()]).unwrap();
        let request = v1::AskGatewayRequest { protocol: "a".into(), ..Default::default() };
        let mut answer = gateways.ask(&Principal::Anonymous, &request).remove(0);
        let id = questions.try_recv().unwrap().id;
        other.answer(id, v1::GatewayAnswer::default());
        assert!(answer.try_recv().is_err());
        asked.answer(id, v1::GatewayAnswer::default());
        assert!(answer.try_recv().is_ok());
    }
}
