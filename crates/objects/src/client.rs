//! The client that sends requests about objects to the gateways of a cluster.

use futures::future::BoxFuture;
use phalanx_client::gateways::{self, AskGatewayRequest, AskGatewayResponse};
use phalanx_client::{Client, Error};

use crate::merge::{merge, unreachable_node_text};
use crate::wire::{Question, Reply};
use crate::{
    Change, Definition, Detail, Export, Footprint, Inputs, ObjectError, ObjectId, Outcome, PAGE_OBJECTS_MAX,
    Page, Query,
};

/// The objects of all gateways, as far as the caller of a client may see and change them.
///
/// `protocol` is the name of a gateway. Each call fails with [`ObjectError::NotServed`] if no node runs it.
#[derive(Clone, Debug)]
pub struct Objects {
    client: Client,
}

/// The gateways that are running.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Served {
    /// Names of the gateways, sorted.
    pub protocols: Vec<String>,
    /// Reasons why the list may be incomplete.
    pub gaps: Vec<String>,
}

impl Objects {
    /// Sends requests with the identity of `client`, whose namespace does not matter.
    #[must_use]
    pub fn new(client: Client) -> Self {
        Self { client }
    }

    /// Asks the nodes which gateways they run, without contacting the gateways.
    pub async fn served(&self) -> Result<Served, ObjectError> {
        let mut response = gateways::list(&self.client).await.map_err(relay_error)?;
        // Gateways use names with `~` for requests to each other.
        response.protocols.retain(|name| !name.starts_with('~'));
        let gaps = response.silent_nodes.into_iter().map(unreachable_node_text).collect();
        Ok(Served { protocols: response.protocols, gaps })
    }

    /// One page of objects.
    pub async fn list(&self, protocol: &str, query: &Query) -> Result<Page, ObjectError> {
        match self.ask(protocol, Question::List(query.clone())).await? {
            Reply::Page(page) => Ok(page),
            other => Err(failure(other)),
        }
    }

    /// Fetches all pages as one. If there are more than `count_max` objects, [`Page::next`] points to the
    /// rest.
    pub async fn list_all(
        &self,
        protocol: &str,
        query: &Query,
        count_max: usize,
    ) -> Result<Page, ObjectError> {
        let mut query = query.clone();
        let mut all = Page::default();
        loop {
            query.limit = PAGE_OBJECTS_MAX.min(count_max - all.objects.len());
            let page = self.list(protocol, &query).await?;
            all.objects.extend(page.objects);
            all.gaps.extend(page.gaps);
            all.next = page.next;
            if all.next.is_none() || all.next == query.after || all.objects.len() >= count_max {
                all.gaps.sort();
                all.gaps.dedup();
                return Ok(all);
            }
            query.after.clone_from(&all.next);
        }
    }

    /// Fetches the details of one object.
    pub async fn describe(&self, id: &ObjectId) -> Result<Detail, ObjectError> {
        match self.ask(&id.protocol, Question::Describe(id.clone())).await? {
            Reply::Detail(detail) => Ok(*detail),
            other => Err(failure(other)),
        }
    }

    /// Runs one of [`Detail::actions`]. A preview changes nothing, and is not audited.
    pub async fn act(
        &self,
        id: &ObjectId,
        action: &str,
        inputs: &Inputs,
        is_preview: bool,
    ) -> Result<Outcome, ObjectError> {
        let question =
            Question::Act { id: id.clone(), action: action.to_owned(), inputs: inputs.clone(), is_preview };
        match self.ask(&id.protocol, question).await? {
            Reply::Outcome(outcome) => Ok(outcome),
            other => Err(failure(other)),
        }
    }

    /// The definitions of all objects of a namespace.
    pub async fn export(&self, protocol: &str, namespace: &str) -> Result<Export, ObjectError> {
        let mut all = Export::default();
        let mut fingerprint = None;
        loop {
            let question = Question::Export { namespace: namespace.to_owned(), skip: all.definitions.len() };
            let part = match self.ask(protocol, question).await? {
                Reply::Export(part) => part,
                other => return Err(failure(other)),
            };
            if *fingerprint.get_or_insert(part.fingerprint) != part.fingerprint {
                let text =
                    format!("objects of {protocol} were created or deleted during the export: try again");
                return Err(ObjectError::Conflict(text));
            }
            all.definitions.extend(part.export.definitions);
            all.left_out = part.export.left_out;
            if !part.has_more {
                return Ok(all);
            }
        }
    }

    /// Creates or updates an object. Idempotent.
    pub async fn apply(
        &self,
        protocol: &str,
        namespace: &str,
        definition: &Definition,
        is_dry_run: bool,
    ) -> Result<Change, ObjectError> {
        let question =
            Question::Apply { namespace: namespace.to_owned(), definition: definition.clone(), is_dry_run };
        match self.ask(protocol, question).await? {
            Reply::Change(change) => Ok(change),
            other => Err(failure(other)),
        }
    }

    /// The names, quota and other objects that [`Self::apply`] would use. An older gateway returns
    /// [`ObjectError::Invalid`].
    pub async fn footprint(
        &self,
        protocol: &str,
        namespace: &str,
        definition: &Definition,
    ) -> Result<Footprint, ObjectError> {
        let question =
            Question::Footprint { namespace: namespace.to_owned(), definition: definition.clone() };
        match self.ask(protocol, question).await? {
            Reply::Footprint(footprint) => Ok(footprint),
            other => Err(failure(other)),
        }
    }

    /// Deletes an object with all its parts.
    pub async fn remove(&self, id: &ObjectId) -> Result<(), ObjectError> {
        match self.ask(&id.protocol, Question::Remove(id.clone())).await? {
            Reply::Change(_) => Ok(()),
            other => Err(failure(other)),
        }
    }

    /// Sends a question, to all nodes if the first gateway asks for that. The future is boxed so that it is
    /// compiled only once.
    fn ask<'a>(&'a self, protocol: &'a str, question: Question) -> BoxFuture<'a, Result<Reply, ObjectError>> {
        Box::pin(async move {
            let mut request = question.to_request(protocol);
            let mut reply = Reply::decode(&self.relay(&request).await?.answers[0]);
            if matches!(reply, Reply::AskAll) {
                request.to_all = true;
                let AskGatewayResponse { answers, silent_nodes, .. } = self.relay(&request).await?;
                reply = merge(&question, answers.iter().map(Reply::decode).collect(), &silent_nodes);
            }
            if let Reply::Failed(ObjectError::Unavailable(text)) = &mut reply
                && request.change.is_some()
            {
                text.push_str("; the change may have been made in whole or in part");
            }
            Ok(reply)
        })
    }

    /// Sends a request through a node. A successful response has at least one answer.
    async fn relay(&self, request: &AskGatewayRequest) -> Result<AskGatewayResponse, ObjectError> {
        let response = gateways::ask(&self.client, request).await.map_err(relay_error)?;
        if !response.answers.is_empty() {
            return Ok(response);
        }
        let protocol = &request.protocol;
        let unreachable: Vec<String> = response.silent_nodes.into_iter().map(unreachable_node_text).collect();
        Err(ObjectError::NotServed(if unreachable.is_empty() {
            format!("{protocol} is not served: no node has an address in [gateway.{protocol}]")
        } else {
            format!("{protocol} is not served by the nodes that answered: {}", unreachable.join("; "))
        }))
    }
}

fn relay_error(error: Error) -> ObjectError {
    if error.is_unsupported() {
        return ObjectError::NotServed(
            "objects of gateways are not served: the node runs an older version".to_owned(),
        );
    }
    error.into()
}

fn failure(reply: Reply) -> ObjectError {
    match reply {
        Reply::Failed(error) => error,
        _ => ObjectError::Unavailable("the gateway's reply does not match the request".to_owned()),
    }
}
