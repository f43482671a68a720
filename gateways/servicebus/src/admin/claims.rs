//! `gateway.servicebus.reads_need_manage`: as in Azure, reading entities and rules requires the permission to
//! manage them.

use http::Method;
use phalanx_client::AccessAction;
use phalanx_gateway::Resource;

use super::Call;
use super::route::{Collection, Route};
use crate::{Error, Scope, entity};

/// Whether the request may go on to its handler, which makes its own checks. Only a refusal is audited here.
pub(super) async fn admit(call: &Call, route: &Route) -> Result<bool, Error> {
    let scope = &call.scope;
    let path = match route {
        Route::Namespace => return Ok(true),
        Route::Entities(Collection::Queues | Collection::Topics) => return Ok(may_list(scope)),
        Route::Entities(Collection::SubscriptionsOf(path))
        | Route::Entity(path)
        | Route::Rules(path)
        | Route::Rule(path, _) => path,
    };
    let is_read = call.request.method() == Method::GET;
    let found = entity::find(scope, path).await?;
    // A missing queue or topic is reported also without the claim.
    let is_missing = found.is_none() && path.subscription.is_none();
    let action = if is_read && is_missing { AccessAction::Observe } else { AccessAction::Manage };
    let name = match found {
        Some(found) => found.name_to_manage(scope).to_owned(),
        None => Box::pin(entity::name_to_manage_at(scope, path)).await?,
    };
    let operation = if is_read { "servicebus.GetEntity" } else { "servicebus.ChangeEntity" };
    Ok(scope.allows(action, &name) || scope.require(action, &name, operation).is_ok())
}

/// Begins with Azure's words, which programs look for. It does not show whether the entity exists.
pub(super) fn refusal(method: &Method, route: &Route) -> String {
    let of_subscription = |operation: &str| {
        format!("401 SubCode=40100: Unauthorized : Unauthorized access for '{operation}' operation")
    };
    let is_subscription = matches!(route, Route::Entity(path) if path.subscription.is_some());
    let is_subscription_list = matches!(route, Route::Entities(Collection::SubscriptionsOf(_)));
    let words = match (method.as_str(), is_subscription) {
        _ if is_subscription_list => of_subscription("EnumerateSubscriptions"),
        ("PUT", true) => of_subscription("CreateOrUpdateSubscription"),
        ("DELETE", true) => of_subscription("DeleteSubscription"),
        (_, true) => of_subscription("GetSubscription"),
        ("PUT", false) => "Authorization failed for specified action: Manage,EntityWrite".to_owned(),
        ("DELETE", false) => "Authorization failed for specified action: Manage,EntityDelete".to_owned(),
        (_, false) => "Manage,EntityRead claims required for this operation".to_owned(),
    };
    format!("{words}. The caller needs an access rule that allows `manage`.")
}

fn may_list(scope: &Scope) -> bool {
    let allows = |operation: Option<&'static str>| {
        let namespace = Resource::Namespace(&scope.namespace);
        scope.state.callers.allows(&scope.caller, AccessAction::Manage, namespace, operation)
    };
    allows(None) || allows(Some("servicebus.ListEntities"))
}
