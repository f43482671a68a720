//! Subscriptions as objects for operators, `export` and `apply`.

use phalanx_client::{AccessAction, ResourceKind, StandaloneSubscription};
use phalanx_gateway::catalog_objects::{Entry, FileForm, Plan, Selection, SettingValues, changed_keys};
use phalanx_gateway::objects::{Definition, Edge, Field, Problem, Severity, Spec, Stored};
use phalanx_gateway::push::without_password;
use phalanx_gateway::relay::REVOKED_AUTHOR_FIELD;

use super::check::{MUTABLE, complete_fields};
use super::list::name_of;
use super::{Subscription, create_subscription, settings, update_subscription};
use crate::api::iam::Policy;
use crate::names::{SubscriptionName, TopicName, queue_of};
use crate::objects::{ProjectView, Refusal, SUBSCRIPTION, TOPIC, invalid, object_error, spec};
use crate::resource::annotations::Annotated as _;
use crate::resource::mask::Mask;
use crate::resource::{standalone, unless_missing};
use crate::{api, filter, push, topics};

pub(crate) async fn entries(view: &ProjectView<'_>, selection: Selection<'_>) -> Result<Vec<Entry>, Refusal> {
    let named = selection.name.map(|id| queue_of(&SubscriptionName::new(view.project, id).native()));
    let mut entries = Vec::new();
    for row in view.viewer.standalone(named.as_deref().or(selection.stored_name())).await? {
        let Some(name) = name_of(&view.call.state, &row) else { continue };
        let is_own = row.subscription.annotations.contains_key(api::Subscription::KEY);
        if is_own || named.is_some() || selection.search().ends_with(&name.to_string()) {
            let object = view.object_under_topic(SUBSCRIPTION, &name.id, &row);
            let mut entry = Entry::new(object, if is_own { FileForm::Definition } else { FileForm::Native });
            match Subscription::new(&view.call.state, &name, &row) {
                Ok(subscription) => {
                    let obstacle = push::obstacle(&view.call.state, &subscription).await;
                    entry.object.trouble = obstacle.map(|why| {
                        Problem::new(Severity::Stalled, format!("cannot push: {}", why.trim_end_matches('.')))
                    });
                    let author = push::author(&view.call.state, &subscription);
                    entry.facts.extend(author.map(|name| Field::new("push_config_set_by", name)));
                    let revoked = push::revoked_author(&view.call.state, &subscription);
                    let resource = subscription.resource;
                    add_delivery(view, &resource, &mut entry);
                    entry.object.fields.extend(revoked.map(|name| Field::new(REVOKED_AUTHOR_FIELD, name)));
                    if selection.query.is_none() {
                        add_spec(view, &name, &row, resource, &mut entry).await?;
                    }
                }
                // A spoiled annotation must not hide the others.
                Err(_) => entry.file_form = FileForm::Native,
            }
            entries.push(entry);
        }
    }
    Ok(entries)
}

pub(crate) async fn plan<'a>(
    view: ProjectView<'a>,
    definition: &Definition,
    current: Option<&'a Spec>,
) -> Result<Plan<'a>, Refusal> {
    let path = view.path(SUBSCRIPTION, &definition.name);
    let name = SubscriptionName::parse(&path)?;
    view.viewer.require(AccessAction::Manage, &queue_of(&name.native()))?;
    let mut wanted = api::Subscription { name: path.clone(), ..spec::read(&definition.spec)? };
    let policy = spec::read_policy(&definition.spec)?;
    if wanted.topic.is_empty() {
        return Err(invalid("topic is missing"));
    }
    view.expand(TOPIC, &mut wanted.topic);
    if let Some(policy) = &mut wanted.dead_letter_policy {
        view.expand(TOPIC, &mut policy.dead_letter_topic);
    }
    let topic = TopicName::parse(&wanted.topic)?;
    filter::translate(&wanted.filter, &topic.project)?;
    complete_fields(&name, &mut wanted, &Mask::of(MUTABLE))?;
    let mut changed = changed_keys(current, &spec_of(&view, wanted.clone(), &policy)?);
    let config = wanted.push_config.get_or_insert_default();
    if current.is_none() {
        topics::check_may_subscribe(&view.call, &topic)?;
    } else if changed.is_empty()
        && !wanted.detached
        && push::is_unregistered(&view.call, &name, config).await?
    {
        // A native file brings the annotation, but nothing is pushed without a registration.
        changed.push("pushConfig".to_owned());
    }
    if current.is_none() || changed.iter().any(|key| key == "pushConfig") {
        push::check(&view.call, &name, config)?;
    }
    let update_mask = spec::update_mask(&api::Subscription::descriptor(), &changed, MUTABLE)?;
    let mut needs = Vec::new();
    if current.is_none() {
        needs.push(view.id_in(&topic.project, TOPIC, &topic.id)?);
    }
    if let Some(policy) = &wanted.dead_letter_policy
        && let Ok(target) = TopicName::parse(&policy.dead_letter_topic)
        && (current.is_none() || changed.iter().any(|key| key == "deadLetterPolicy"))
    {
        needs.push(view.id_in(&target.project, TOPIC, &target.id)?);
    }
    let rows = vec![(Stored::Subscription(queue_of(&name.native())), SettingValues::default())];
    let write = async move {
        if current.is_none() {
            create_subscription(&view.call, wanted).await.map_err(object_error)?;
        } else if update_mask.is_some() {
            let request = api::UpdateSubscriptionRequest { subscription: Some(wanted), update_mask };
            update_subscription(&view.call, request).await.map_err(object_error)?;
        }
        spec::store_policy(&view.call, path, policy, current).await
    };
    Ok(Plan::new(changed, Box::pin(write)).storing(rows).needing(needs))
}

fn add_delivery(view: &ProjectView<'_>, resource: &api::Subscription, entry: &mut Entry) {
    let id = &entry.object.id;
    let endpoint = resource.push_config.as_ref().map_or("", |config| &config.push_endpoint);
    let delivery = match &entry.object.parent {
        _ if resource.detached => "detached",
        None => "topic deleted",
        Some(topic) => {
            entry.edges.push(Edge::new(topic.clone(), id.clone(), &resource.filter));
            if endpoint.is_empty() { "pull" } else { "push" }
        }
    };
    if !endpoint.is_empty() && !resource.detached {
        entry.edges.push(Edge::new(id.clone(), without_password(endpoint), "push"));
    }
    if let Some(policy) = &resource.dead_letter_policy
        && let Ok(topic) = TopicName::parse(&policy.dead_letter_topic)
    {
        entry.edges.push(Edge::new(id.clone(), view.viewer.id(TOPIC, &topic.id), "dead letters"));
    }
    entry.object.fields.push(Field::new("delivery", delivery));
}

/// A field that `CreateSubscription` would refuse is an operator's. It gets its default, and the overlay
/// carries the setting.
async fn add_spec(
    view: &ProjectView<'_>,
    name: &SubscriptionName,
    row: &StandaloneSubscription,
    mut resource: api::Subscription,
    entry: &mut Entry,
) -> Result<(), Refusal> {
    if complete_fields(name, &mut resource.clone(), &Mask::of(MUTABLE)).is_err() {
        for mask in MUTABLE.iter().map(|field| Mask::of(&[field])) {
            if complete_fields(name, &mut resource, &mask).is_err() {
                resource = mask.merge(&resource, &api::Subscription::default())?;
            }
        }
    }
    complete_fields(name, &mut resource, &Mask::of(MUTABLE))?;
    if let Some(target) = &row.subscription.base.settings.dead_letter {
        let kind = unless_missing(view.call.own_client(view.project)?.admin().kind_of(target).await)?;
        resource.dead_letter_policy.take_if(|_| kind != Some(ResourceKind::Topic));
    }
    let topic = standalone::topic(&view.call.state, row);
    let project = topic.as_ref().map_or(view.project, |topic| &topic.project);
    let filter = filter::translate(&resource.filter, project).inspect_err(|_| resource.filter.clear());
    entry.implied = vec![SettingValues::of(&settings::new(&resource, filter.unwrap_or_default())?)];
    entry.spec = spec_of(view, resource, &Policy::load(&row.subscription.annotations)?)?;
    if topic.is_none() {
        // `export` reports a subscription without a topic, of whichever protocol.
        entry.file_form = FileForm::Native;
    }
    Ok(())
}

fn spec_of(
    view: &ProjectView<'_>,
    mut resource: api::Subscription,
    policy: &Policy,
) -> Result<Spec, Refusal> {
    view.shorten(TOPIC, &mut resource.topic);
    if let Some(policy) = &mut resource.dead_letter_policy {
        view.shorten(TOPIC, &mut policy.dead_letter_topic);
    }
    resource.push_config.take_if(|config| *config == api::PushConfig::default());
    spec::write(&resource.to_dynamic(), policy)
}
