//! Compares each object of a script with the cluster, and creates or changes it. Nothing is deleted.

mod feeds;
mod names;
mod queues;
mod reserved;
mod subscriptions;
mod taken_names;

use std::collections::BTreeSet;

use futures::StreamExt as _;
use futures::future::BoxFuture;
use phalanx_client::{Client, Error as ClientError};
use phalanx_gateway::Features;
use phalanx_gateway_amqp10_kit::names::Names;
use phalanx_gateway_amqp10_kit::topics::TREE;
use phalanx_levels::Feature;

use crate::mqsc::{IfExists, Kind, Object, is_system};
use crate::{Definitions, ImportReport, Problem};
pub(crate) use feeds::feed_name;
pub(crate) use subscriptions::subscription_name;

/// Objects that are imported at the same time.
const CONCURRENT_OBJECTS_MAX: usize = 32;

/// The import of one object.
struct Step<'a> {
    client: &'a Client,
    features: &'a Features,
    definitions: &'a Definitions,
    /// The objects that earlier rounds have created, or would have in a dry run.
    created: &'a BTreeSet<(Kind, String)>,
    is_dry_run: bool,
    kind: Kind,
    name: &'a str,
    object: &'a Object,
    warnings: Vec<String>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Change {
    Create,
    Update,
    None,
}

enum StepError {
    /// The other objects can still be imported.
    Refused(String),
    /// Each further object would wait as long.
    Unreachable(ClientError),
}

/// An object can only refer to what an earlier round has created.
#[derive(Clone, Copy)]
enum Round {
    /// Creates the backout queues, at first without their own: they may name each other.
    BackoutQueues,
    Objects(Kind),
}

impl Definitions {
    /// Brings the objects into the client's namespace. A dry run only reads.
    ///
    /// # Errors
    /// If the cluster cannot be reached, denies access, or is too old. Importing again is safe.
    pub fn import(
        mut self,
        client: &Client,
        is_dry_run: bool,
    ) -> BoxFuture<'_, Result<ImportReport, String>> {
        Box::pin(async move {
            let features = Features::read_or_assume(client).await.map_err(|error| error.to_string())?;
            if !features.has(Feature::Amqp10) {
                return Err(format!("the import needs feature level {}", Feature::Amqp10.level()));
            }
            let queues = reserved::queues_of(&self);
            self.keep_used_system_queues();
            let taken =
                taken_names::find(&self, client, &features).await.map_err(|error| error.to_string())?;
            if !taken.is_empty() {
                self.report.failed.extend(taken);
                self.report.failed.sort_by_key(|problem| problem.line);
                return Ok(self.report);
            }
            if !is_dry_run && !self.objects.is_empty() {
                let tree =
                    Names::new(client.clone(), features.clone()).ensure_topic(client.namespace(), TREE).await;
                tree.map_err(|error| error.description)?;
            }
            let mut report = std::mem::take(&mut self.report);
            self.run_rounds(client, &features, is_dry_run, &mut report)
                .await
                .map_err(|error| error.to_string())?;
            if !is_dry_run && features.has(Feature::Reservations) {
                reserved::reserve_left_out(client, queues, &mut report)
                    .await
                    .map_err(|error| error.to_string())?;
            }
            report.warnings.sort_by_key(|problem| problem.line);
            report.failed.sort_by_key(|problem| problem.line);
            Ok(report)
        })
    }

    /// Keeps only those of the queue manager's system queues that other objects refer to.
    fn keep_used_system_queues(&mut self) {
        let mut used = BTreeSet::from([(Kind::Local, self.dead_letter_queue.clone())]);
        for (_, object) in self.objects.iter().filter(|((_, name), _)| !is_system(name)) {
            used.insert((Kind::Local, object.text("BOQNAME").to_owned()));
        }
        self.objects.retain(|key, object| {
            let (what, why) = match key {
                (_, name) if is_system(name) && !used.contains(key) => ("SYSTEM.*", "IBM MQ's own objects"),
                (Kind::Model, _) => ("QMODEL", "temporary queues need no model"),
                _ => return true,
            };
            self.report.skip(object.line, what, why);
            false
        });
        // A queue manager has these without a command.
        for key in used.into_iter().filter(|(_, name)| is_system(name)) {
            self.objects.entry(key).or_insert_with(|| {
                let mut implied = Object::default();
                implied.if_exists = IfExists::Keep;
                implied
            });
        }
    }

    async fn run_rounds(
        &self,
        client: &Client,
        features: &Features,
        is_dry_run: bool,
        report: &mut ImportReport,
    ) -> Result<(), ClientError> {
        let backout_queues = queues::backout_queues(self);
        let kinds = [Kind::Local, Kind::Remote, Kind::Topic, Kind::Alias, Kind::Subscription];
        let mut all_created = BTreeSet::new();
        for round in [&[Round::BackoutQueues][..], &kinds.map(Round::Objects)].concat() {
            let created = &all_created.clone();
            let mut steps = Vec::new();
            for (&(kind, ref name), object) in &self.objects {
                let is_due = match round {
                    Round::BackoutQueues => kind == Kind::Local && backout_queues.contains(name.as_str()),
                    Round::Objects(due) => kind == due,
                };
                if is_due {
                    let warnings = object.unsupported(kind);
                    let definitions = self;
                    let step = Step {
                        client,
                        features,
                        definitions,
                        created,
                        is_dry_run,
                        kind,
                        name,
                        object,
                        warnings,
                    };
                    steps.push(step.run(round));
                }
            }
            let mut finished = futures::stream::iter(steps).buffered(CONCURRENT_OBJECTS_MAX);
            while let Some((step, outcome)) = finished.next().await {
                let outcome = match outcome {
                    Ok(change) => Ok(change),
                    Err(StepError::Refused(why)) => Err(why),
                    Err(StepError::Unreachable(error)) => return Err(error),
                };
                if outcome == Ok(Change::Create) {
                    all_created.insert((step.kind, step.name.to_owned()));
                }
                if matches!(round, Round::Objects(_)) {
                    step.add_to(report, outcome);
                }
            }
        }
        Ok(())
    }
}

impl Step<'_> {
    async fn run(mut self, round: Round) -> (Self, Result<Change, StepError>) {
        let outcome = match round {
            Round::BackoutQueues => Box::pin(self.create_backout_queue()).await,
            Round::Objects(Kind::Local) => Box::pin(self.import_queue()).await,
            Round::Objects(Kind::Topic) => Box::pin(self.import_topic()).await,
            Round::Objects(Kind::Alias) => Box::pin(self.import_alias()).await,
            Round::Objects(Kind::Subscription) => Box::pin(self.import_subscription()).await,
            Round::Objects(Kind::Remote | Kind::Model) => {
                Err(refuse("there are no channels to other queue managers; define a local queue or an alias"))
            }
        };
        (self, outcome)
    }

    fn add_to(&self, report: &mut ImportReport, outcome: Result<Change, String>) {
        let title = self.kind.title(self.name);
        let problem = |why: &String| Problem { line: self.object.line, message: format!("{title}: {why}") };
        let list = match outcome {
            Ok(Change::Create) => &mut report.created,
            Ok(Change::Update) => &mut report.changed,
            Ok(Change::None) => &mut report.unchanged,
            Err(why) => return report.failed.push(problem(&why)),
        };
        report.warnings.extend(self.warnings.iter().map(problem));
        list.push(title);
    }

    /// `is_same` is `None` if the cluster lacks the object.
    fn decide(&self, is_same: Option<bool>) -> Result<Change, StepError> {
        match (is_same, self.object.if_exists) {
            (None, IfExists::Alter) => Err(refuse("it is altered, but is not in the file or the cluster")),
            (None, _) => Ok(Change::Create),
            (Some(true), _) | (_, IfExists::Keep) => Ok(Change::None),
            (_, IfExists::Fail) => Err(refuse("it exists with other settings: add REPLACE")),
            (_, IfExists::Replace | IfExists::Alter) => Ok(Change::Update),
        }
    }

    fn was_created(&self, kind: Kind, name: &str) -> bool {
        self.created.contains(&(kind, name.to_owned()))
    }
}

impl From<ClientError> for StepError {
    fn from(error: ClientError) -> Self {
        match error {
            ClientError::Unavailable { .. } | ClientError::OutcomeUnknown { .. } => Self::Unreachable(error),
            _ => refuse(error.to_string()),
        }
    }
}

fn refuse(why: impl Into<String>) -> StepError {
    StepError::Refused(why.into())
}

fn if_found<T>(lookup: Result<T, ClientError>) -> Result<Option<T>, ClientError> {
    match lookup {
        Err(error) if error.is_queue_missing() => Ok(None),
        lookup => lookup.map(Some),
    }
}
