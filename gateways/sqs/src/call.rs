//! The context of one call: its caller, and the resource that it addresses.

use std::net::SocketAddr;
use std::sync::Arc;

use phalanx_client::{AccessAction, Client, Error, Id, Message};
use phalanx_gateway::{Caller, Resource};
use ring::digest::{Context, SHA256};
use serde_json::Value;
use tokio_util::sync::CancellationToken;

use crate::client_errors::NO_QUEUE;
use crate::gateway::State;
use crate::invocation::Invocation;
use crate::message::{headers, trace};
use crate::queue::{Arn, StoredQueue, name};
use crate::region::{RegionalName, Service, owned_arn};
use crate::wire::Input;
use crate::wire::errors::{ACCESS_DENIED, ApiError, QUEUE_DOES_NOT_EXIST, SERVICE_UNAVAILABLE};
use crate::wire::input::missing;

/// Defines `run`, which calls the function of an action, and `NAMES`.
macro_rules! define_actions {
    ($($name:literal => $function:path,)*) => {
        /// The names of all actions.
        pub(crate) const NAMES: &[&str] = &[$($name),*];

        /// Runs an action. Its future is boxed, or each connection would have memory for the largest one.
        pub(crate) async fn run(
            call: &$crate::call::Call,
            action: &str,
            input: $crate::wire::Input,
        ) -> Result<$crate::call::Answer, $crate::wire::ApiError> {
            match action {
                $($name => Box::pin($function(call, input)).await,)*
                _ => Err($crate::wire::request::unknown_action(action)),
            }
        }
    };
}
pub(crate) use define_actions;

/// No queue or subscription has a longer name, bytes. Names become keys of the cache.
const NAME_BYTES_MAX: usize = 1_024;
/// A queue whose messages have no higher sequences may have been created a moment ago. Each of them costs
/// a linearizable read, which takes longer than the send, so the number is small.
pub(crate) const YOUNG_SEQUENCE_MAX: u64 = 30;

/// A call of an action.
pub(crate) struct Call {
    pub(crate) state: Arc<State>,
    /// Acts for the caller.
    pub(crate) client: Client,
    /// The caller's name in access rules, if it has proved it.
    pub(crate) caller: Option<String>,
    /// Where the call comes from, for the audit log.
    pub(crate) peer_address: Option<SocketAddr>,
    /// Cancelled when the access key that signed the call is revoked.
    pub(crate) revoked: CancellationToken,
    /// The caller's account.
    pub(crate) account: String,
    /// The account is only the default, and the caller's SDK may have dropped another one.
    pub(crate) is_account_uncertain: bool,
    /// The caller uses the SDK for .NET.
    pub(crate) is_dotnet: bool,
    /// The region in the ARNs of what all regions share.
    pub(crate) region: String,
    /// The region in which names count. Without one, as for operators, they are taken as they are stored.
    pub(crate) signed_region: Option<String>,
    /// Begins the URLs of queues.
    pub(crate) base_url: String,
    /// The path, if it names the queue.
    pub(crate) path: Option<String>,
    /// What tells a retry of an SDK from a new call.
    pub(crate) invocation: Option<Invocation>,
    /// The trace that the call belongs to, as X-Ray writes it.
    pub(crate) trace_header: Option<String>,
}

/// The result of an action.
#[derive(Default)]
pub(crate) struct Answer {
    pub(crate) value: Value,
    /// Called if the connection ends before the response is written to it.
    pub(crate) if_unsent: Option<Box<dyn FnOnce() + Send>>,
}

impl From<Value> for Answer {
    fn from(value: Value) -> Self {
        Self { value, if_unsent: None }
    }
}

/// A queue that a call names. It may not exist.
#[derive(Clone)]
pub(crate) struct QueueAddress {
    /// Acts for the caller, in the queue's namespace.
    pub(crate) client: Client,
    pub(crate) account: String,
    pub(crate) name: String,
}

impl Call {
    /// The queue that the parameter `QueueUrl` names, or the path.
    pub(crate) async fn queue_address(&self, input: &mut Input) -> Result<QueueAddress, ApiError> {
        let named = self.named_queue(input)?;
        Ok(self.in_region(named).await?)
    }

    /// Reads the address like [`Self::queue_address`], but keeps the name that the client has used.
    pub(crate) fn named_queue(&self, input: &mut Input) -> Result<QueueAddress, ApiError> {
        let url = input.text("QueueUrl")?.or_else(|| self.path.clone());
        let url = url.filter(|url| !url.is_empty()).ok_or_else(|| missing("QueueUrl"))?;
        let (account, name) = name::read_url(&url);
        self.address(account.unwrap_or(&self.account), name)
    }

    /// The queue that this address means in the caller's region.
    pub(crate) async fn in_region(&self, address: QueueAddress) -> Result<QueueAddress, Error> {
        let name = Box::pin(RegionalName::new(self, Service::Sqs, &address).resolve()).await?.name;
        Ok(QueueAddress { name, ..address })
    }

    /// The queue with this name in an account.
    pub(crate) fn address(&self, account: &str, name: &str) -> Result<QueueAddress, ApiError> {
        let namespace = self.state.settings.namespace(account).ok_or_else(|| {
            let text =
                format!("The specified queue does not exist: no namespace belongs to the account {account}.");
            QUEUE_DOES_NOT_EXIST.with(text)
        })?;
        if name.is_empty() || name.len() > NAME_BYTES_MAX {
            return Err(QUEUE_DOES_NOT_EXIST.with(NO_QUEUE));
        }
        let client = self.client.in_namespace(namespace);
        Ok(QueueAddress { client, account: account.to_owned(), name: name.to_owned() })
    }

    /// The URL of a queue. Clients send later calls to its host.
    pub(crate) fn queue_url(&self, account: &str, name: &str) -> String {
        format!("{}/{account}/{name}", self.base_url)
    }

    /// The ARN of a queue or topic.
    pub(crate) fn arn(&self, service: &str, account: &str, resource: &str) -> Arn {
        Arn {
            service: service.to_owned(),
            region: self.region.clone(),
            account: account.to_owned(),
            resource: resource.to_owned(),
        }
    }

    /// The ARN that clients know of a queue.
    pub(crate) fn queue_arn(&self, address: &QueueAddress, queue: &StoredQueue) -> Arn {
        owned_arn(self.arn("sqs", &address.account, &address.name), &queue.info.queue.annotations)
    }

    /// Whether access rules allow the caller this, in the namespace of `client`.
    pub(crate) fn may(&self, action: AccessAction, client: &Client, name: &str) -> bool {
        self.is_allowed(action, Resource::Name { namespace: client.namespace(), name }, None)
    }

    /// Checks a permission before the gateway acts in its own name. The audit log records `operation`.
    pub(crate) fn require(
        &self,
        action: AccessAction,
        client: &Client,
        name: &str,
        operation: &'static str,
    ) -> Result<(), ApiError> {
        let namespace = client.namespace();
        if self.is_allowed(action, Resource::Name { namespace, name }, Some(operation)) {
            return Ok(());
        }
        if !self.state.callers.directory().is_current() {
            return Err(
                SERVICE_UNAVAILABLE.with("The node has just started, and does not know all rules yet.")
            );
        }
        let caller = self.caller.as_deref().unwrap_or_default();
        let right = format!("{action:?}").to_lowercase();
        Err(ACCESS_DENIED
            .with(format!("{caller} needs the right {right} for {name:?} in namespace {namespace:?}")))
    }

    /// Checks the permission to send. Only a denial is recorded in the audit log.
    pub(crate) fn require_send(&self, client: &Client, name: &str) -> Result<(), ApiError> {
        if self.may(AccessAction::Send, client, name) {
            return Ok(());
        }
        self.require(AccessAction::Send, client, name, "sns.Send")
    }

    fn is_allowed(
        &self,
        action: AccessAction,
        resource: Resource<'_>,
        operation: Option<&'static str>,
    ) -> bool {
        let directory = self.state.callers.directory();
        match (&self.caller, operation) {
            (Some(name), Some(operation)) => {
                let mut caller = Caller::proven(name, None);
                caller.address = self.peer_address;
                directory.allows_recorded(&caller, action, resource, operation)
            }
            (Some(name), None) => directory.allows(name, action, resource, None),
            (None, _) => !directory.is_proof_required(),
        }
    }

    /// Notes in a message its trace: `trace_header`, or else that of the call.
    pub(crate) fn write_trace(&self, message: &mut Message, trace_header: Option<String>) {
        if let Some(context) = trace_header.or_else(|| self.trace_header.clone()) {
            message.traceparent = trace::to_traceparent(&context).unwrap_or_default();
            message.headers.insert(headers::TRACE.to_owned(), context.into());
        }
    }

    /// What sends and receives need to know of a queue.
    pub(crate) async fn find_queue(&self, address: &QueueAddress) -> Result<Arc<StoredQueue>, ApiError> {
        Ok(self.state.cache.find(&address.client, self.caller.as_deref(), &address.name).await?)
    }

    /// The queue that has the name now.
    pub(crate) async fn current_queue(&self, address: &QueueAddress) -> Result<Arc<StoredQueue>, Error> {
        self.state.cache.find_current(&address.client, self.caller.as_deref(), &address.name).await
    }

    /// The uid of the queue that has just stored or delivered a message. Another node may have replaced the
    /// cached queue; with its uid, a new message would get the id of an old one. Only leaders of version 0.1
    /// leave `reported` out.
    pub(crate) async fn current_uid(
        &self,
        address: &QueueAddress,
        cached: &StoredQueue,
        reported: Option<u64>,
        sequence: u64,
    ) -> u64 {
        if let Some(uid) = reported {
            if uid != cached.info.queue.uid {
                self.state.cache.forget(&address.client, &address.name);
            }
            return uid;
        }
        let cached = cached.info.queue.uid;
        if sequence > YOUNG_SEQUENCE_MAX {
            return cached;
        }
        // The call has taken effect, and must not fail here.
        self.current_queue(address).await.map_or(cached, |queue| queue.info.queue.uid)
    }

    /// Acts in the gateway's own name, in the namespace of a queue on which the caller has shown its right.
    pub(crate) fn own_client(&self, address: &QueueAddress) -> Client {
        self.state.callers.own().in_namespace(address.client.namespace())
    }
}

/// An id that follows from these strings.
pub(crate) fn hashed_id(texts: &[&str]) -> Id {
    hashed_bytes(texts.iter().map(|text| text.as_bytes()))
}

/// An id that follows from these byte strings.
pub(crate) fn hashed_bytes<'a>(parts: impl IntoIterator<Item = &'a [u8]>) -> Id {
    let mut hash = Context::new(&SHA256);
    for part in parts {
        hash.update(&(part.len() as u64).to_be_bytes());
        hash.update(part);
    }
    let half = hash.finish().as_ref()[..16].try_into().expect("SHA-256 has 32 bytes");
    Id::from_u128(u128::from_be_bytes(half))
}
