//! The web console: pages for operators, rendered as HTML from calls of `phalanx-client`.
//!
//! | Folder | What belongs there |
//! |---|---|
//! | `web/` | from an HTTP request to a page: routes, guards against other sites, sessions, links |
//! | `pages/` | read-only pages, one per file |
//! | `changes/` | changes: a form that previews each one, and the function that applies it |
//! | `html/` | components: frame, charts, message bodies, numbers and times |
//!
//! Invariants: a `GET` changes nothing but a session. Every call of a page is made in the name of the person
//! who asks. What users wrote reaches a page only as escaped text. Every address in a page is relative,
//! except those of single sign-on.
//!
//! This crate knows the public API, and nothing of the server behind it. It knows no protocol either:
//! gateways describe their objects, and `objects.rs` asks them.
#![deny(missing_docs)]

mod changes;
mod html;
mod jobs;
mod objects;
mod pages;
mod queue_facts;
mod queue_labels;
mod selection;
mod settings;
mod survey;
mod web;

use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use http::{Request, Response};
use phalanx_gateway::http::{Guard, HttpLimits, ResponseBody};
use phalanx_gateway::{IncomingClients, MemoryShare, Protocols};
use phalanx_operator::messages::MessageReader;
use tokio_util::sync::CancellationToken;

use crate::jobs::Jobs;
use crate::queue_labels::QueueLabels;
use crate::web::notices::Notices;
use crate::web::session::Sessions;
pub use crate::web::session::{KeyAnnouncer, SignIn};
pub use crate::web::sign_on::SingleSignOn;

/// A browser opens six connections. A form has at most one message body, which takes three times its size.
const LIMITS: HttpLimits = HttpLimits { connections: 512, body_bytes: 4 << 20, body_copies: 3 };

/// Takes the name of a user and a password, and returns a warning if that is easy to guess.
pub type PasswordRating = fn(&str, &str) -> Option<String>;

/// How a console presents itself.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct ConsoleOptions {
    /// Name of the cluster for people, shown on every page.
    pub cluster_name: String,
    /// Tells the session cookie from those of other consoles: browsers share cookies between the ports of a
    /// host. Letters, digits and `-`.
    pub instance: String,
    /// Whether browsers connect with TLS.
    pub is_tls: bool,
    /// The `phalanx` context that the commands on the pages name; empty: none.
    pub context: String,
    /// The address that those commands name if there is no context.
    pub server: String,
    /// The gateways, which say how their objects are shown.
    pub protocols: Protocols,
    /// The memory share that requests and pages are charged to.
    pub memory: MemoryShare,
    /// The issuer at which people may sign in. It goes with [`SignIn::Accounts`].
    pub single_sign_on: Option<SingleSignOn>,
    /// Rates the passwords that people set. The rule is the server's, which this crate does not know.
    pub password_rating: Option<PasswordRating>,
}

/// The console of one cluster. Clones share sessions and jobs.
#[derive(Clone)]
pub struct Console(Arc<ConsoleState>);

struct ConsoleState {
    options: ConsoleOptions,
    sessions: Sessions,
    jobs: Jobs,
    reader: MessageReader,
    notices: Notices,
    queue_labels: QueueLabels,
    shutdown: CancellationToken,
}

impl Console {
    /// A console whose listener and jobs end at `shutdown`.
    #[must_use]
    pub fn new(options: ConsoleOptions, sign_in: SignIn, shutdown: CancellationToken) -> Self {
        let reader = match &sign_in {
            SignIn::Open(client) | SignIn::OneTimeKey(client, _) => {
                MessageReader::new(client, options.protocols)
            }
            // Whoever may see a message may see its id, which follows from that of the cluster.
            SignIn::Accounts(callers) => MessageReader::new(&callers.own(), options.protocols),
        };
        let sessions = Sessions::new(sign_in, &options);
        let jobs = Jobs::new(shutdown.clone());
        Self(Arc::new(ConsoleState {
            options,
            sessions,
            jobs,
            reader,
            notices: Notices::default(),
            queue_labels: QueueLabels::default(),
            shutdown,
        }))
    }

    /// Serves browsers until the shutdown.
    pub fn serve(self, incoming: IncomingClients) -> BoxFuture<'static, ()> {
        let shutdown = self.0.shutdown.clone();
        let guard = self.guard();
        let memory = self.0.options.memory.clone();
        let service = move |request| {
            let console = self.clone();
            async move { web::respond(&console.0, request).await.map(ResponseBody::from) }
        };
        Box::pin(phalanx_gateway::http::serve(incoming, service, guard, LIMITS, memory, shutdown))
    }

    /// Responds to one request as [`Self::serve`] does.
    pub fn respond(&self, request: Request<Bytes>) -> BoxFuture<'_, Response<Bytes>> {
        match self.guard().refuse(&request) {
            Some(refusal) => Box::pin(std::future::ready(refusal)),
            None => Box::pin(web::respond(&self.0, request)),
        }
    }

    fn guard(&self) -> Guard {
        web::guard::new(self.0.sessions.is_open())
    }
}
