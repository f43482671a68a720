//! Subscriptions in the files of `export` and `apply`.

use phalanx_client::AccessAction;
use phalanx_gateway::catalog_objects::{Plan, SettingValues, Viewer, changed_keys, check_keys};
use phalanx_gateway::objects::{Definition, ObjectError, Spec, Stored};
use phalanx_gateway::push::without_password;
use phalanx_levels::Feature;
use serde_json::json;

use super::object::label;
use super::store::Store;
use super::{Protocol, Subscription, subscribe};
use crate::call::Call;
use crate::objects::{run, spec_of, texts};
use crate::queue::Arn;
use crate::region::naming::{plain, shown};
use crate::sns::topic_of_arn;
use crate::wire::Input;

/// Leaves out what follows from the name, so that a file also fits another region or account.
pub(super) fn spec(call: &Call, topic: &Arn, subscription: &Subscription) -> Spec {
    let endpoint = without_password(&subscription.endpoint);
    spec_of(json!({
        "TopicArn": Some(&subscription.topic_arn).filter(|arn| **arn != shown(topic).to_string()),
        "Endpoint": Some(endpoint).filter(|given| *given != endpoint_of(call, &label(call, subscription))),
        "Attributes": subscription.attributes,
    }))
}

pub(crate) async fn plan(
    call: Call,
    viewer: &Viewer,
    definition: &Definition,
    current: Option<&Spec>,
) -> Result<Plan<'static>, ObjectError> {
    check_keys(&definition.spec, &["Attributes", "Endpoint", "TopicArn"])?;
    let invalid = |why: &str| ObjectError::Invalid(why.to_owned());
    let (topic_name, own) = definition
        .name
        .split_once('/')
        .ok_or_else(|| invalid("the name must be TOPIC/QUEUE or TOPIC/URL"))?;
    let mut given = Input::new(definition.spec.clone().into())?;
    let usual_arn = call.arn("sns", &call.account, topic_name);
    let arn = given.text("TopicArn")?.map_or(Some(shown(&usual_arn)), |text| text.parse().ok());
    let arn = arn.filter(|arn| {
        arn.resource == plain(topic_name)
            && call.state.settings.namespace(&arn.account) == Some(viewer.namespace())
    });
    let arn = arn.ok_or_else(|| invalid("TopicArn is of another topic or namespace"))?;
    let arn = Arn { resource: topic_name.to_owned(), ..arn };
    let topic = topic_of_arn(&call, arn.clone()).await?;
    let action = if current.is_some() && viewer.allows(AccessAction::Manage, &topic.name) {
        AccessAction::Manage
    } else {
        AccessAction::Subscribe
    };
    viewer.require(action, &topic.name)?;
    let endpoint = given.text("Endpoint")?.unwrap_or_else(|| endpoint_of(&call, own));
    let request = json!({
        "TopicArn": arn.to_string(),
        "Protocol": endpoint.split_once("://").map_or("sqs", |(scheme, _)| scheme),
        "Endpoint": endpoint,
        "Attributes": texts(&definition.spec, "Attributes")?,
    });
    let wanted = subscribe::read(&call, &topic, &mut Input::new(request.clone())?).await?;
    subscribe::check_queue_type(&topic, &wanted)?;
    let label = label(&call, &wanted);
    if label != own {
        return Err(invalid(&format!("with this Endpoint, the name must be {topic_name}/{label}")));
    }
    if current.is_none() {
        check_new(&call, &wanted)?;
        // The real name will end in other random digits.
        let rows = vec![(Stored::Subscription(wanted.backlog()), SettingValues::default())];
        let write = async move { run(&call, "Subscribe", request).await };
        return Ok(Plan::new(Vec::new(), Box::pin(write)).storing(rows));
    }
    let store = Store::of(&call, &topic);
    let Some(stored) = store.get_record(&topic.name, &wanted.id).await? else {
        return Err(ObjectError::Conflict("its password cannot change: delete it first".to_owned()));
    };
    if action != AccessAction::Manage {
        super::actions::require_owner(&call, &topic, &stored, "sns.SetSubscriptionAttributes")?;
    }
    let changed = changed_keys(current, &spec(&call, &usual_arn, &wanted));
    let write = async move {
        // In one step, because a filter policy may be valid only with its scope.
        let Subscription { topic_arn, endpoint, attributes, targets, .. } = wanted;
        let updated = Subscription { topic_arn, endpoint, attributes, targets, ..stored.clone() };
        Ok(store.change(&call, &stored, updated).await?)
    };
    Ok(Plan::new(changed, Box::pin(write)))
}

fn check_new(call: &Call, wanted: &Subscription) -> Result<(), ObjectError> {
    let is_unreachable = ["//0.0.0.0:", "//[::]:"].iter().any(|any| call.base_url.contains(any));
    let why = if !call.state.features.has(Feature::SnsRelays) {
        format!("it needs feature level {}: run `phalanx cluster upgrade`", Feature::SnsRelays.level())
    } else if wanted.protocol != Protocol::Sqs && is_unreachable {
        "the endpoint needs a URL to confirm with: set gateway.sqs.public_url".to_owned()
    } else {
        return Ok(());
    };
    Err(ObjectError::Invalid(why))
}

fn endpoint_of(call: &Call, label: &str) -> String {
    if label.contains(':') { label.to_owned() } else { call.arn("sqs", &call.account, label).to_string() }
}
