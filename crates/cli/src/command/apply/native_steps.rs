//! Runs the steps for queues, topics and the other native resources.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::pin::pin;

use futures::stream::{self, StreamExt as _};
use indicatif::ProgressBar;
use phalanx_client::{Admin, Error, SubscriptionStart, TopicName};

use crate::resources::{Resource, ResourceChange};
use crate::terminal::output::{Failure, Outcome};

/// Maximum number of concurrent steps of one kind. The cluster batches many of them into one log entry.
const CONCURRENT_STEPS_MAX: usize = 256;

/// Runs the steps in order. Steps that do not depend on each other run at the same time.
pub(super) async fn run(admin: &Admin, steps: &[ResourceChange], bar: &ProgressBar) -> Outcome {
    let made =
        steps.iter().filter(|step| matches!(step, ResourceChange::Create(one) if one.stored().is_some()));
    let mut missing: BTreeSet<String> = made.map(|step| step.resource().name()).collect();
    let mut target_updates = Vec::new();
    for similar_steps in steps.chunk_by(ResourceChange::can_run_with) {
        let mut left = similar_steps.to_vec();
        while !left.is_empty() {
            let is_there = |name: Option<&str>| name.is_none_or(|name| !missing.contains(name));
            let has_shard = |step: &mut ResourceChange| is_there(step.resource().colocation_target());
            let is_ready =
                |step: &mut ResourceChange| has_shard(step) && is_there(step.resource().dead_letter());
            let mut ready: Vec<_> = left.extract_if(.., is_ready).collect();
            if ready.is_empty() {
                // The references form a cycle. Create these queues without a dead-letter target, and set it
                // once all exist.
                for step in left.extract_if(.., has_shard) {
                    target_updates.push(step.dead_letter_step());
                    ready.push(step.without_dead_letter());
                }
            }
            if ready.is_empty() {
                // Each step waits for another one's shard. Run them anyway, so that the cluster reports the
                // error.
                ready = std::mem::take(&mut left);
            }
            run_concurrently(admin, &ready, bar).await?;
            for step in &ready {
                missing.remove(&step.resource().name());
            }
        }
    }
    bar.inc_length(target_updates.len() as u64);
    run_concurrently(admin, &target_updates, bar).await
}

/// Runs steps at the same time. After the first failure no further step starts, and those under way are
/// awaited, so that the error can say how many were done. Running the command again continues from there.
async fn run_concurrently(admin: &Admin, steps: &[ResourceChange], bar: &ProgressBar) -> Outcome {
    let has_failed = Cell::new(false);
    let startable = steps.iter().take_while(|_| !has_failed.get());
    let outcomes = startable.map(|step| async move { (step, run_step(admin, step).await) });
    let mut running = pin!(stream::iter(outcomes).buffer_unordered(CONCURRENT_STEPS_MAX));
    let mut failures = Vec::new();
    while let Some((step, outcome)) = running.next().await {
        match outcome {
            Ok(()) => bar.inc(1),
            Err(error) => {
                has_failed.set(true);
                failures.push((step.resource(), Failure::from(error)));
            }
        }
    }
    // An unknown outcome has the highest exit code, and matters most.
    let Some((resource, failure)) = failures.into_iter().max_by_key(|(_, failure)| failure.exit_code) else {
        return Ok(());
    };
    let message = format!("{} {}: {}", resource.kind().noun(), resource.name(), failure.message);
    Err(Failure { message, ..failure })
}

async fn run_step(admin: &Admin, step: &ResourceChange) -> Result<(), Error> {
    match step {
        ResourceChange::Create(declared) => create(admin, declared).await,
        ResourceChange::Update { wanted, if_version, .. } => update(admin, wanted, *if_version).await,
        ResourceChange::Delete(declared) => match delete(admin, declared).await {
            // An earlier step has already deleted it, together with its queue or gateway object.
            Err(Error::QueueNotFound { .. }) => Ok(()),
            outcome => outcome,
        },
    }
}

async fn create(admin: &Admin, wanted: &Resource) -> Result<(), Error> {
    let admin = &wanted.declaration().map_or_else(|| admin.clone(), |one| admin.declaring(one.clone()));
    let annotations = wanted.annotations().unwrap_or_default();
    let colocation_target = wanted.colocation_target().unwrap_or_default();
    match wanted {
        Resource::Queue(queue) => admin
            .extended()
            .create_queue(&queue.name, colocation_target, queue.settings.to(), annotations)
            .await
            .map(drop),
        Resource::Topic(topic) => admin
            .extended()
            .create_topic(&topic.name, colocation_target, topic.settings.to(), annotations)
            .await
            .map(drop),
        Resource::Subscription(topic, one) => {
            let settings = one.settings.to();
            admin
                .extended()
                .create_subscription(topic, &one.name, settings, None, annotations)
                .await
                .map(drop)
        }
        Resource::Standalone(source, one) => {
            let topic = TopicName::new(&source.namespace, &source.topic);
            let settings = one.settings.to();
            let start = SubscriptionStart::Latest;
            admin
                .create_standalone_subscription(&one.name, &topic, settings, start, annotations)
                .await
                .map(drop)
        }
        Resource::Binding(topic, one) => {
            let conditions = one.conditions();
            let made = admin.create_binding_with(topic, &one.name, &one.to, conditions, None, annotations);
            made.await.map(drop)
        }
        Resource::Policy(one) => one.put(admin).await,
        Resource::Schedule(one) => one.put(admin).await,
    }
}

async fn update(admin: &Admin, wanted: &Resource, version: Option<u64>) -> Result<(), Error> {
    let annotations = wanted.annotations();
    match wanted {
        Resource::Queue(queue) => admin
            .extended()
            .update_queue(&queue.name, queue.settings.to(), annotations, version)
            .await
            .map(drop),
        Resource::Topic(topic) => admin
            .extended()
            .update_topic(&topic.name, topic.settings.to(), annotations, version)
            .await
            .map(drop),
        Resource::Subscription(topic, one) => {
            let settings = one.settings.to();
            admin
                .extended()
                .update_subscription(topic, &one.name, settings, annotations, version)
                .await
                .map(drop)
        }
        Resource::Standalone(_, one) => {
            let settings = one.settings.to();
            admin
                .extended()
                .update_subscription("", &one.name, settings, annotations, version)
                .await
                .map(drop)
        }
        Resource::Binding(topic, one) => {
            let conditions = one.conditions();
            admin.update_binding_with(topic, &one.name, conditions, annotations, version).await.map(drop)
        }
        Resource::Policy(_) | Resource::Schedule(_) => create(admin, wanted).await,
    }
}

async fn delete(admin: &Admin, resource: &Resource) -> Result<(), Error> {
    match resource {
        Resource::Queue(queue) => admin.delete_queue(&queue.name).await,
        Resource::Topic(topic) => admin.delete_topic(&topic.name).await,
        Resource::Subscription(topic, one) => admin.delete_subscription(topic, &one.name).await,
        Resource::Standalone(_, one) => admin.delete_subscription("", &one.name).await,
        Resource::Binding(topic, one) => admin.delete_binding(topic, &one.name).await,
        Resource::Policy(one) => admin.delete_policy(&one.name).await,
        Resource::Schedule(one) => admin.delete_schedule(&one.queue, &one.name).await,
    }
}
