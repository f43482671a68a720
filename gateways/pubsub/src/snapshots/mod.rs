//! Snapshots. Each is a standalone subscription that begins with the backlog of another one, and that nobody
//! consumes. So it holds its messages, outlives its source, and expires automatically.

pub(crate) mod object;
mod seek;

use std::time::Duration;

use phalanx_client::{
    AccessAction, Annotations, Client, Error, StandaloneSubscription, SubscriptionSettings, SubscriptionStart,
};
pub(crate) use seek::seek;
use tonic::Status;

use crate::declarations;
use crate::errors::OrStatus as _;
use crate::names::{self, SnapshotName, SubscriptionName, queue_of};
use crate::resource::annotations::Annotated as _;
use crate::resource::mask::Mask;
use crate::resource::page::Page;
use crate::resource::standalone::{self, NO_TOPIC};
use crate::resource::{check_access, retry_on_conflict, unless_missing, values};
use crate::subscriptions::{self, Subscription};
use crate::{Call, State, api};

/// A snapshot expires when its oldest message is this old.
const MESSAGE_AGE_MAX: Duration = values::DAY.saturating_mul(7);
const LIFETIME_MIN: Duration = Duration::from_hours(1);

pub(crate) async fn create_snapshot(
    call: &Call,
    request: api::CreateSnapshotRequest,
) -> Result<api::Snapshot, Status> {
    let source_name = SubscriptionName::parse(&request.subscription)?;
    let client = call.client(&source_name.project)?;
    let name = if request.name.is_empty() {
        SnapshotName::new(&source_name.project, &format!("snapshot-{}", client.random_id()))
    } else {
        SnapshotName::parse(&request.name)?
    };
    let native = name.native();
    check_same_project(&name, &source_name)?;
    check_access(call, AccessAction::Manage, &name.project, &queue_of(&native))?;
    values::check_labels(&request.labels)?;

    let source = subscriptions::read(&client, &source_name).await?;
    Subscription::new(&call.state, &source_name, &source)?.check_attached()?;
    let topic =
        source.topic.ok_or_else(|| Status::failed_precondition("The subscription's topic was deleted."))?;
    let admin = client.admin().declaring(declarations::snapshot());
    let oldest_age = admin.queue_info(&source.subscription.queue).await.or_status()?.oldest_age;
    let settings =
        SubscriptionSettings { expires: Some(lifetime(oldest_age)?), ..SubscriptionSettings::default() };

    let mut annotations = Annotations::new();
    standalone::mark_new(&client, &native, &name.id, &mut annotations);
    api::Snapshot { labels: request.labels, ..api::Snapshot::default() }.store(&mut annotations)?;
    let start = SubscriptionStart::BacklogOf(source.subscription.queue.clone());
    let creation = admin.create_standalone_subscription(&native, &topic, settings.into(), start, annotations);
    let row = match creation.await {
        Err(Error::AlreadyExists { .. }) => return Err(names::already_exists(&name.id)),
        row => row.or_status()?,
    };
    // A source that was deleted meanwhile may have left the snapshot empty.
    let source_now = standalone::read(&client, &source_name.native()).await?;
    if source_now.is_none_or(|now| now.subscription.uid != source.subscription.uid) {
        unless_missing(admin.only_uid(row.subscription.uid).delete_subscription(NO_TOPIC, &native).await)?;
        return Err(source_name.not_found());
    }
    describe(&call.state, &name, &row)
}

pub(crate) async fn get_snapshot(
    call: &Call,
    request: api::GetSnapshotRequest,
) -> Result<api::Snapshot, Status> {
    let name = SnapshotName::parse(&request.snapshot)?;
    describe(&call.state, &name, &read(&call.client(&name.project)?, &name).await?)
}

pub(crate) async fn list_snapshots(
    call: &Call,
    request: api::ListSnapshotsRequest,
) -> Result<api::ListSnapshotsResponse, Status> {
    let client = call.client(names::parse_project(&request.project)?)?;
    let page = Page::new(request.page_size, &request.page_token)?;
    let show = |row| describe(&call.state, &name_of(&call.state, &row)?, &row).ok();
    let (snapshots, next_page_token) = standalone::list(&client, None, page, show).await?;
    Ok(api::ListSnapshotsResponse { snapshots, next_page_token })
}

pub(crate) async fn list_topic_snapshots(
    call: &Call,
    request: api::ListTopicSnapshotsRequest,
) -> Result<api::ListTopicSnapshotsResponse, Status> {
    let page = Page::new(request.page_size, &request.page_token)?;
    let listing = standalone::list_of_topic(call, &request.topic, page, |state, row| {
        Some(name_of(state, row)?.to_string())
    });
    let (snapshots, next_page_token) = listing.await?;
    Ok(api::ListTopicSnapshotsResponse { snapshots, next_page_token })
}

pub(crate) async fn update_snapshot(
    call: &Call,
    request: api::UpdateSnapshotRequest,
) -> Result<api::Snapshot, Status> {
    let wanted = request.snapshot.unwrap_or_default();
    let name = SnapshotName::parse(&wanted.name)?;
    let mask = Mask::new(request.update_mask, &["labels"])?;
    values::check_labels(&wanted.labels)?;
    let client = call.client(&name.project)?;
    let updating = retry_on_conflict(|| async {
        let mut row = read(&client, &name).await?;
        let annotations = &mut row.subscription.annotations;
        mask.merge(&api::Snapshot::load(annotations)?, &wanted)?.store(annotations)?;
        Ok(standalone::write(&client, &row).await?.map(|()| row))
    });
    describe(&call.state, &name, &updating.await?)
}

pub(crate) async fn delete_snapshot(call: &Call, request: api::DeleteSnapshotRequest) -> Result<(), Status> {
    let name = SnapshotName::parse(&request.snapshot)?;
    let deleted = call.client(&name.project)?.admin().delete_subscription(NO_TOPIC, &name.native()).await;
    unless_missing(deleted)?.ok_or_else(|| name.not_found())
}

pub(crate) async fn read(client: &Client, name: &SnapshotName) -> Result<StandaloneSubscription, Status> {
    standalone::read(client, &name.native()).await?.ok_or_else(|| name.not_found())
}

fn check_same_project(snapshot: &SnapshotName, subscription: &SubscriptionName) -> Result<(), Status> {
    if snapshot.project == subscription.project {
        return Ok(());
    }
    Err(Status::unimplemented("The snapshot must be in the subscription's project."))
}

fn lifetime(oldest_age: Option<Duration>) -> Result<Duration, Status> {
    let lifetime = MESSAGE_AGE_MAX.saturating_sub(oldest_age.unwrap_or_default());
    if lifetime < LIFETIME_MIN {
        return Err(Status::failed_precondition(
            "The backlog is so old that a snapshot would expire within an hour.",
        ));
    }
    Ok(lifetime)
}

fn describe(
    state: &State,
    name: &SnapshotName,
    row: &StandaloneSubscription,
) -> Result<api::Snapshot, Status> {
    let holder = &row.subscription.base;
    Ok(api::Snapshot {
        name: name.to_string(),
        topic: standalone::topic_path(state, row),
        expire_time: holder.settings.expires.map(|lifetime| (holder.created + lifetime).into()),
        ..api::Snapshot::load(&holder.annotations)?
    })
}

/// `None`: it holds no snapshot.
fn name_of(state: &State, row: &StandaloneSubscription) -> Option<SnapshotName> {
    let name = SnapshotName::new(state.settings.project(&row.subscription.namespace), standalone::id(row)?);
    (name.native() == row.subscription.name).then_some(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_snapshot_lives_for_at_least_an_hour_or_is_refused() {
        let oldest = Duration::from_hours(167);
        assert_eq!(lifetime(Some(oldest)).unwrap(), Duration::from_hours(1));
        assert!(lifetime(Some(oldest + Duration::from_secs(1))).is_err());
        assert!(lifetime(Some(oldest * 2)).is_err());
    }
}
