//! `Stats.ListNamespaces`. A namespace exists while it has a queue or topic.

use phalanx_proto::v1;
use phalanx_state_machine::catalog::Catalog;
use phalanx_state_machine::limits::OUTBOX_PREFIX;
use tonic::{Response, Status};

use crate::api::admin_call::AdminCall;
use crate::api::page::{cut_page, page_size};
use crate::api::retry::time_left;
use crate::auth::authorize::{Action, Principal, Target};
use crate::auth::caller::Caller;
use crate::convert;
use crate::net::forward::CallKind;
use crate::routing::catalog_reader;
use crate::routing::node_state::NodeState;

/// Names that are read while the catalog is locked.
const NAMES_PER_LOCK: usize = 64;

/// Replaces a namespace that the caller may not observe by one that it may, if there is one.
pub(super) async fn choose_for_admission(state: &NodeState, caller: &Caller, namespace: &mut String) {
    let is_allowed = |namespace: &str| may_observe(state, caller, namespace);
    // An anonymous caller has no permissions of its own, and must not be able to make the node search.
    if caller.principal != Principal::Anonymous
        && convert::namespace(namespace).is_ok_and(|named| !is_allowed(named))
        && let Some(other) = find_name(state, "", namespaces_after, is_allowed).await
    {
        *namespace = other;
    }
}

pub(super) async fn list(
    call: &AdminCall<'_, v1::ListNamespacesRequest>,
) -> Result<Response<v1::ListNamespacesResponse>, Status> {
    let size = page_size(call.request.page_size);
    call.at_catalog(CallKind::Read, async |replica| {
        catalog_reader::linearize(&replica, time_left(call.deadline)).await?;
        let state = call.state;
        let caller = &call.caller;
        let mut found = Vec::new();
        let mut after = call.request.page_token.clone();
        while found.len() <= size
            && let Some(namespace) =
                find_name(state, &after, namespaces_after, |one| may_observe(state, caller, one)).await
        {
            if has_visible_name(state, caller, &namespace).await {
                found.push(namespace.clone());
            }
            after = namespace;
        }
        let (namespaces, next_page_token) = cut_page(found, size, |namespace| namespace);
        Ok(v1::ListNamespacesResponse { namespaces, next_page_token })
    })
    .await
}

pub(super) fn may_observe(state: &NodeState, caller: &Caller, namespace: &str) -> bool {
    state.authorizer.authorize(&caller.principal, Action::Observe, &Target::Namespace(namespace)).is_ok()
}

async fn has_visible_name(state: &NodeState, caller: &Caller, namespace: &str) -> bool {
    let names_after = |catalog: &Catalog, after: &str| {
        catalog.names_after(namespace, after).take(NAMES_PER_LOCK).map(str::to_owned).collect()
    };
    let is_visible =
        |name: &str| !name.starts_with(OUTBOX_PREFIX) && state.is_visible_to(caller, namespace, name);
    find_name(state, "", names_after, is_visible).await.is_some()
}

fn namespaces_after(catalog: &Catalog, after: &str) -> Vec<String> {
    catalog.namespaces_after(after).take(NAMES_PER_LOCK).map(str::to_owned).collect()
}

/// The first wanted name after `after`, in this node's copy of the catalog.
async fn find_name(
    state: &NodeState,
    after: &str,
    slice_after: impl Fn(&Catalog, &str) -> Vec<String>,
    is_wanted: impl Fn(&str) -> bool,
) -> Option<String> {
    let mut after = after.to_owned();
    loop {
        let names =
            state.catalog().group.read(|machine| Some(slice_after(machine.catalog_state()?, &after)))?;
        after.clone_from(names.last()?);
        if let Some(name) = names.into_iter().find(|name| is_wanted(name)) {
            return Some(name);
        }
        tokio::task::yield_now().await;
    }
}
