//! Imports a definitions file, and reports what it cannot create. It deletes nothing, so an import can safely
//! be run again.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fmt;

use futures::future::BoxFuture;
use futures::{StreamExt as _, stream};
use http::StatusCode;
use parking_lot::Mutex;
use phalanx_client::Client;
use phalanx_gateway::{Caller, Callers, Features, OpenDirectory};
use phalanx_gateway_amqp10_kit::stored_names::{NEW_QUEUES_OF_RABBITMQ, NEW_QUEUES_RECORD};
use phalanx_levels::Feature;
use serde::Serialize;

use super::OPERATOR_POLICY;
use super::access::AccessImport;
use crate::management::fields::Fields;
use crate::management::limits::{HOST_LIMITS, LimitEditor, LimitOwner};
use crate::management::reply::{ApiError, Result};
use crate::management::users::Users;
use crate::management::{bindings, exchanges, hosts, parameters, policies, queues};
use crate::topology::keys::is_of_federation;
use crate::topology::records::HostSettings;
use crate::topology::{MISSES_QUEUES, PARALLEL_CALLS, ROOT, Session, Topology, namespace_of};

/// The lists of a file, each after those that it refers to.
const SECTIONS: [&str; 10] = [
    "vhosts",
    "users",
    "permissions",
    "topic_permissions",
    "global_parameters",
    "parameters",
    "policies",
    "exchanges",
    "queues",
    "bindings",
];
/// Global parameters that only describe the old cluster.
const CLUSTER_PARAMETERS: [&str; 4] =
    ["cluster_name", "cluster_tags", "internal_cluster_id", "imported_definition_hash_value"];
/// RabbitMQ exports a void argument as a string, so the file does not say which of the two a binding had.
const UNDEFINED_ARGUMENT: &str =
    "an argument matches only the string 'undefined': write null if any value of the header shall match";

/// What became of a file of definitions.
#[derive(Clone, Debug, Default, Serialize)]
#[non_exhaustive]
pub struct ImportReport {
    /// How many items of each list exist now, such as `queues`.
    pub imported: BTreeMap<&'static str, usize>,
    /// Items that exist now, but lack something.
    pub warnings: Vec<ImportProblem>,
    /// Items that were not imported.
    pub failed: Vec<ImportProblem>,
    /// The namespaces of the file's virtual hosts.
    #[serde(skip)]
    namespaces: BTreeSet<String>,
}

impl ImportReport {
    /// Gives RabbitMQ's rules to the queues that links of AMQP 1.0 create in the file's virtual hosts.
    ///
    /// # Errors
    /// The cluster's feature level is too low, or a record could not be stored.
    pub fn claim_link_queues<'a>(&'a self, client: &'a Client) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(async move {
            let features = Features::read_or_assume(client).await.map_err(|error| error.to_string())?;
            if !features.has(Feature::LinkQueues) {
                return Err(format!(
                    "the rules of new queues need feature level {}",
                    Feature::LinkQueues.level()
                ));
            }
            let (kind, key) = NEW_QUEUES_RECORD;
            for namespace in &self.namespaces {
                let records = client.in_namespace(namespace).records();
                records
                    .put(kind, key, NEW_QUEUES_OF_RABBITMQ, None)
                    .await
                    .map_err(|error| error.to_string())?;
            }
            Ok(())
        })
    }
}

/// Something of a file of definitions that Phalanx could not take.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct ImportProblem {
    /// The list that has the item, such as `queues`.
    pub section: &'static str,
    /// The item, by its names.
    pub item: String,
    /// What was not taken, and why.
    pub reason: String,
}

impl fmt::Display for ImportProblem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({}): {}", self.section, self.item, self.reason)
    }
}

/// Imports the JSON that `rabbitmqctl export_definitions` writes, in the name of the client's caller. With a
/// `virtual_host`, which is created if need be, all items go there.
///
/// # Errors
/// Why the document is no such file, or why the cluster did not respond.
pub fn import_definitions<'a>(
    client: Client,
    document: &'a [u8],
    virtual_host: Option<&'a str>,
) -> BoxFuture<'a, Result<ImportReport, String>> {
    // Boxed, so that the topology is not compiled again in the command line (docs/adr/0026).
    Box::pin(import_document(client, document, virtual_host, false))
}

/// Like [`import_definitions`] for `phalanx dev`, which checks no password and so accepts weak ones.
///
/// # Errors
/// The document is not a file of definitions, or the cluster did not respond.
pub fn import_dev_definitions(
    client: Client,
    document: &[u8],
) -> BoxFuture<'_, Result<ImportReport, String>> {
    Box::pin(import_document(client, document, None, true))
}

async fn import_document(
    client: Client,
    document: &[u8],
    virtual_host: Option<&str>,
    is_dev: bool,
) -> Result<ImportReport, String> {
    let admin = client.admin();
    let caller = Caller::default();
    let features = Features::read_or_assume(&client).await.map_err(|error| error.to_string())?;
    // The cluster checks the rights of the client.
    let topology = Topology::without_maintenance(Callers::new(client, OpenDirectory, features), Vec::new());
    let import = async {
        let document = Fields::parse(document)?;
        let original = document.text("original_vhost_name")?.map(str::to_owned);
        let host = virtual_host.or(original.as_deref());
        if let Some(host) = host
            && host != namespace_of(ROOT)
            && !topology.hosts(&caller).await?.contains_key(host)
        {
            topology.put_host(&caller, host, HostSettings::default()).await?;
        }
        let users = Users::new(admin, &topology).in_dev(is_dev);
        Import::new(&topology, &caller, users, host).run(document).await
    };
    let report = import.await;
    topology.stop().await;
    report.map_err(|error| error.reason)
}

/// `Some`: what the imported item lacks.
type ItemOutcome = Result<Option<String>>;

pub(super) struct Import<'a> {
    topology: &'a Topology,
    caller: &'a Caller,
    limits: LimitEditor<'a>,
    /// Takes the place of the virtual hosts that items name.
    host: Option<&'a str>,
    sessions: Mutex<HashMap<String, Session>>,
    /// The namespaces of the virtual hosts that the file lists.
    listed: Mutex<BTreeSet<String>>,
    access: tokio::sync::Mutex<AccessImport>,
}

impl<'a> Import<'a> {
    pub(super) fn new(
        topology: &'a Topology,
        caller: &'a Caller,
        users: Users,
        host: Option<&'a str>,
    ) -> Self {
        let limits = LimitEditor { topology, caller, admin: users.admin.clone() };
        let access = AccessImport::new(users).into();
        Self { topology, caller, limits, host, sessions: Mutex::default(), listed: Mutex::default(), access }
    }

    pub(super) async fn run(&self, mut document: Fields) -> Result<ImportReport> {
        if !SECTIONS.iter().any(|section| document.0.contains_key(*section)) {
            return Err(ApiError::bad_request(
                "these are no definitions of RabbitMQ: there are no lists such as 'queues'",
            ));
        }
        let lists: Vec<_> =
            SECTIONS.iter().map(|section| document.take_objects(section)).collect::<Result<_>>()?;
        for (section, items) in SECTIONS.into_iter().zip(&lists) {
            let mut access = self.access.lock().await;
            items.iter().for_each(|item| access.note(section, item));
        }
        let mut report = ImportReport::default();
        let mut lists: Vec<_> = SECTIONS.into_iter().zip(lists).collect();
        // A virtual host may have more queues than its limit allows by now, so the limits come last.
        let is_limits = |item: &mut Fields| matches!(item.text("component"), Ok(Some(HOST_LIMITS)));
        let parameters = lists.iter_mut().filter(|(section, _)| *section == "parameters");
        let limits: Vec<_> = parameters.flat_map(|(_, items)| items.extract_if(.., is_limits)).collect();
        lists.push(("parameters", limits));
        for (section, mut items) in lists {
            items.retain(|item| self.is_wanted(section, item));
            self.access.lock().await.begin_section();
            let import = |item: Fields| async move { (label(&item), self.import(section, &item).await) };
            let mut outcomes = stream::iter(items).map(import).buffered(PARALLEL_CALLS);
            while let Some((item, outcome)) = outcomes.next().await {
                match outcome {
                    Ok(warning) => {
                        *report.imported.entry(section).or_default() += 1;
                        report.warnings.extend(warning.map(|reason| ImportProblem { section, item, reason }));
                    }
                    Err(error) if error.status == StatusCode::SERVICE_UNAVAILABLE => return Err(error),
                    Err(error) => report.failed.push(ImportProblem { section, item, reason: error.reason }),
                }
            }
        }
        let sessions = std::mem::take(&mut *self.sessions.lock());
        report.namespaces = std::mem::take(&mut *self.listed.lock());
        for session in sessions.into_values() {
            report.namespaces.insert(namespace_of(session.vhost()).to_owned());
            session.policies().apply().await?;
        }
        Ok(report)
    }

    fn is_wanted(&self, section: &str, item: &Fields) -> bool {
        match section {
            "vhosts" | "users" | "permissions" | "topic_permissions" | "global_parameters"
                if self.host.is_some() =>
            {
                false
            }
            "global_parameters" => {
                !item.required("name").is_ok_and(|name| CLUSTER_PARAMETERS.contains(&name))
            }
            // As RabbitMQ does. Its exports have such names, which only a broker may give.
            "queues" | "exchanges" => !item
                .required("name")
                .is_ok_and(|name| name.starts_with("amq.") || (name.is_empty() && section == "exchanges")),
            _ => true,
        }
    }

    async fn import(&self, section: &str, item: &Fields) -> ItemOutcome {
        let name = item.required("name");
        match section {
            "vhosts" => {
                let name = name?;
                self.topology.put_host(self.caller, name, hosts::read(item)?).await?;
                self.listed.lock().insert(namespace_of(name).to_owned());
                let unprotected = hosts::protect_if_asked(self.topology, self.caller, name, item).await?;
                let untraced = hosts::tracing_warning(item).map(str::to_owned);
                return Ok(warning(unprotected.into_iter().chain(untraced).collect()));
            }
            "global_parameters" => {
                let value = parameters::read_value(item)?;
                self.topology.set_global_parameter(self.caller, name?, Some(value)).await?;
            }
            "users" => {
                let name = name?;
                let mut lacks = self.access.lock().await.user(name, item).await?;
                lacks.extend(self.limits.set_all(LimitOwner::User(name), &item.object("limits")?).await?);
                return Ok(warning(lacks));
            }
            "permissions" => {
                let session = self.session(item).await?;
                self.access.lock().await.permission(session.vhost(), item).await?;
            }
            "parameters" if item.text("component")? == Some(OPERATOR_POLICY) => {
                return self.import_policy(item, &item.object("value")?, true).await;
            }
            "parameters" if item.text("component")? == Some(HOST_LIMITS) => {
                let session = self.session(item).await?;
                let owner = LimitOwner::Host(session.vhost());
                return self.limits.set_all(owner, &item.object("value")?).await.map(warning);
            }
            "policies" => return self.import_policy(item, item, false).await,
            "exchanges" => exchanges::declare(&self.session(item).await?, name?, item).await?,
            "queues" => queues::declare(&self.session(item).await?, name?, item).await?,
            "bindings" => {
                let destination =
                    bindings::destination(item.required("destination_type")?, item.required("destination")?)?;
                bindings::bind(&self.session(item).await?, item.required("source")?, destination, item)
                    .await?;
                let may_be_void = item.object("arguments")?.0.values().any(|value| value == "undefined");
                return Ok(may_be_void.then(|| UNDEFINED_ARGUMENT.to_owned()));
            }
            "topic_permissions" => {
                return Err(ApiError::bad_request(
                    "access rules do not look at routing keys: the user may use all",
                ));
            }
            _ => return Err(ApiError::bad_request("Phalanx has no such feature")),
        }
        Ok(None)
    }

    async fn import_policy(&self, item: &Fields, fields: &Fields, is_operator: bool) -> ItemOutcome {
        let mut policy = policies::read(item.required("name")?, fields, is_operator)?;
        // The other keys may be what keeps messages, such as a dead-letter exchange.
        let ignored: Vec<_> = policy.definition.keys().filter(|key| is_of_federation(key)).cloned().collect();
        policy.definition.retain(|key, _| !ignored.contains(key));
        let session = self.session(item).await?;
        session.policies().put(policy.clone()).await?;
        let mut lacks = Vec::new();
        if !ignored.is_empty() {
            lacks.push(format!("not supported, and left out: {}", ignored.join(", ")));
        }
        if let Some(first) =
            session.policies().missed_queues(&policy, &session.queues().list().await?).first()
        {
            lacks.push(format!("it {}, such as '{first}'", MISSES_QUEUES));
        }
        Ok(warning(lacks))
    }

    async fn session(&self, item: &Fields) -> Result<Session> {
        let host = self.host.or(item.text("vhost")?).unwrap_or(ROOT);
        if let Some(session) = self.sessions.lock().get(host) {
            return Ok(session.clone());
        }
        let session = self.topology.open(self.caller, host).await?;
        // The objects and permissions of two virtual hosts must not be mixed unasked.
        if self.host.is_none() && session.vhost() != host {
            return Err(ApiError::bad_request(format!(
                "vhost '{host}' is another name of '/' here: rename it"
            )));
        }
        self.sessions.lock().insert(host.to_owned(), session.clone());
        Ok(session)
    }
}

fn warning(lacks: Vec<String>) -> Option<String> {
    (!lacks.is_empty()).then(|| lacks.join("; "))
}

fn label(item: &Fields) -> String {
    let members = ["component", "name", "user", "source", "destination", "routing_key", "vhost"];
    let named = members.iter().filter_map(|member| Some(format!("{member} {}", item.0.get(*member)?)));
    named.collect::<Vec<_>>().join(", ")
}
