//! Finds a subscription by client id and name, as JMS identifies it, although its stored name also depends on
//! its creator. A subscriber whose user has changed must not start a second subscription and leave its
//! backlog behind.

use phalanx_client::{Error, StandaloneSubscription};
use phalanx_levels::Feature;

use super::catalog;
use super::stored::{Annotation, Family, SubscriptionKey, user_of};
use crate::Scope;

/// Subscriptions in one read. Few share both labels.
const PAGE_SIZE: u32 = 32;

/// Prefers the caller's own, since earlier releases gave each user one. Checks no permission.
pub(super) async fn find(
    scope: &Scope,
    key: &SubscriptionKey,
) -> Result<Option<StandaloneSubscription>, Error> {
    let client = scope.own_client();
    let own = catalog::find(&client, &key.stored_name(scope, user_of(scope))).await?;
    let is_final = own.is_some() || key.is_global || matches!(key.family, Family::Volatile);
    if is_final || !scope.state.features.has(Feature::AnyCreator) {
        return Ok(own);
    }
    match Box::pin(name_under_any_creator(scope, key)).await? {
        Some(name) => catalog::find(&client, &name).await,
        None => Ok(None),
    }
}

async fn name_under_any_creator(scope: &Scope, key: &SubscriptionKey) -> Result<Option<String>, Error> {
    let admin = scope.own_client().admin();
    let prefix = format!("/{}", key.stored_prefix(scope));
    // This list is sorted by name, and its token is the name after which it continues.
    let mut token = prefix.clone();
    while token.starts_with(&prefix) {
        let page = admin.standalone_subscriptions_page(None, PAGE_SIZE, &token).await?;
        for found in page.items {
            let row = found.subscription.base;
            let is_named = Annotation::read(&row.annotations)
                .is_some_and(|stored| row.name == key.stored_name(scope, &stored.creator));
            if is_named && !row.settings.auto_delete {
                return Ok(Some(row.name));
            }
        }
        token = page.next_page_token;
    }
    Ok(None)
}
