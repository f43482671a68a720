//! Serves the object requests that a node relays to the gateways of this process.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::future::BoxFuture;
use phalanx_client::gateways::{self, AskGatewayRequest, Attachment, GatewayOutcome, GatewayQuestion};
use phalanx_client::{Client, Error};
use phalanx_objects::wire::{Question, Reply};
use phalanx_objects::{Change, ObjectError};
use tokio::task::JoinSet;

use super::{ObjectSlot, ObjectSource, peers};
use crate::{Caller, Protocol};

/// Questions that are worked on at a time: as many as a node relays.
const QUESTIONS_MAX: usize = 256;
/// Time for a question that changes nothing. A node waits a little longer.
const READ_TIMEOUT: Duration = Duration::from_secs(14);
/// Time between two attempts to attach.
const ATTACH_PAUSE: Duration = Duration::from_millis(50);
/// Delay before attaching again after a failure, which the client has already retried.
const FAILURE_PAUSE: Duration = Duration::from_secs(1);

/// The sources of one process, for whoever runs its gateways.
#[derive(Clone)]
pub struct ObjectServer {
    pub(super) sources: Arc<[(Protocol, Arc<dyn ObjectSource>)]>,
    is_only_process: bool,
}

impl ObjectServer {
    /// Takes the slots of gateways that have started. `is_only_process`: no other has gateways, so a node
    /// that is down hides none of their objects.
    #[must_use]
    pub fn new(slots: &[(Protocol, ObjectSlot)], is_only_process: bool) -> Self {
        let sources = slots.iter().filter_map(|(protocol, slot)| Some((*protocol, slot.source()?)));
        Self { sources: sources.collect(), is_only_process }
    }

    /// Attaches to a node through `client`, which is [`Callers::own`](crate::Callers::own). The future that
    /// it returns serves requests until it is dropped, and attaches again when a node goes away.
    ///
    /// # Errors
    /// No node took it.
    pub fn attach(self, client: Client) -> BoxFuture<'static, Result<BoxFuture<'static, ()>, Error>> {
        Box::pin(async move {
            let names: Vec<_> = self.sources.iter().map(|(protocol, _)| protocol.name.to_owned()).collect();
            if names.is_empty() {
                return Ok(Box::pin(std::future::ready(())) as BoxFuture<'_, ()>);
            }
            let attachment = gateways::attach(&client, &names).await?;
            Ok(Box::pin(self.serve(client, names, attachment)))
        })
    }

    async fn serve(self, client: Client, names: Vec<String>, mut attachment: Attachment) {
        // They outlive an attachment, so that a broken connection leaves no change half made.
        let mut tasks = JoinSet::new();
        loop {
            let question = tokio::select! {
                Some(_) = tasks.join_next() => continue,
                question = attachment.questions.next(), if tasks.len() < QUESTIONS_MAX => question,
            };
            let Some(GatewayQuestion { id, caller, request }) = question else {
                drop(attachment);
                attachment = attach_again(&client, &names).await;
                continue;
            };
            let server = self.clone();
            let answers = attachment.answers.clone();
            tasks.spawn(async move {
                let (outcome, body) = server.answer(&caller, &request.unwrap_or_default()).await;
                // If the stream has ended, the node has told the asker.
                let _ = answers.send((id, outcome, body.into())).await;
            });
        }
    }

    async fn answer(&self, caller: &str, request: &AskGatewayRequest) -> (GatewayOutcome, Vec<u8>) {
        // A declared change would get into the audit log unchecked.
        if let Some(question) = request.body.strip_prefix(peers::PREFIX).filter(|_| request.change.is_none())
        {
            let source = self.sources.iter().find(|(protocol, _)| protocol.name == request.protocol);
            let body = source.and_then(|(_, source)| source.answer_peer(caller, question));
            return (
                GatewayOutcome::Unknown,
                body.map(|body| [peers::PREFIX, &body].concat()).unwrap_or_default(),
            );
        }
        let reply = self.reply(caller, request).await.unwrap_or_else(Reply::Failed);
        (reply.outcome(), reply.encode())
    }

    async fn reply(&self, caller: &str, request: &AskGatewayRequest) -> Result<Reply, ObjectError> {
        let name = &request.protocol;
        let source = self.sources.iter().find(|(protocol, _)| protocol.name == name);
        let (protocol, source) = source.ok_or_else(|| ObjectError::NotServed(format!("{name} is off")))?;
        let question = Question::from_request(request)?;
        if let Some(kind) = question.kind() {
            let unknown = || ObjectError::Invalid(format!("{name} has no objects of the kind {kind:?}"));
            if protocol.kind(kind).ok_or_else(unknown)?.is_local && !request.to_all && !self.is_only_process {
                return Ok(Reply::AskAll);
            }
        }
        let caller = if caller.is_empty() { Caller::default() } else { Caller::proven(caller, None) };
        let reply = dispatch(&**source, &caller, question);
        if request.change.is_some() {
            return reply.await;
        }
        tokio::time::timeout(READ_TIMEOUT, reply).await.unwrap_or_else(|_| {
            Err(ObjectError::Unavailable(format!("the {name} gateway could not read its objects in time")))
        })
    }
}

async fn attach_again(client: &Client, names: &[String]) -> Attachment {
    tokio::time::sleep(ATTACH_PAUSE).await;
    loop {
        match gateways::attach(client, names).await {
            Ok(attachment) => return attachment,
            Err(error) => tracing::debug!(%error, "the gateways are attached to no node"),
        }
        tokio::time::sleep(FAILURE_PAUSE).await;
    }
}

async fn dispatch(
    source: &dyn ObjectSource,
    caller: &Caller,
    question: Question,
) -> Result<Reply, ObjectError> {
    Ok(match question {
        Question::List(query) => Reply::Page(source.list(caller, &query).await?),
        Question::Describe(id) => Reply::Detail(Box::new(source.describe(caller, &id).await?)),
        Question::Act { id, action, inputs, is_preview } => {
            let mut outcome = source.act(caller, &id, &action, &inputs, is_preview).await?;
            if is_preview && outcome.confirmed_inputs.is_empty() {
                outcome.confirmed_inputs = inputs;
            }
            Reply::Outcome(outcome)
        }
        Question::Export { namespace, skip } => {
            Reply::export_part(source.export(caller, &namespace).await?, skip)
        }
        Question::Apply { namespace, definition, is_dry_run } => {
            Reply::Change(source.apply(caller, &namespace, &definition, is_dry_run).await?)
        }
        Question::Footprint { namespace, definition } => {
            Reply::Footprint(source.footprint(caller, &namespace, &definition).await?)
        }
        Question::Remove(id) => source.remove(caller, &id).await.map(|()| Reply::Change(Change::Deleted))?,
    })
}
