//! The account of a call that names no queue or topic.

use std::sync::Once;

use http::header::USER_AGENT;
use http::request::Parts;
use phalanx_client::AccessAction;
use phalanx_gateway::Resource;

use super::Identity;
use crate::call::Call;
use crate::config::is_account;
use crate::gateway::State;

/// The user agent of the Java SDK 2.x. In the Query protocol, this SDK drops the path of its endpoint
/// (aws/aws-sdk-java-v2#3387).
const JAVA_SDK: &str = "aws-sdk-java/2.";

/// The account that begins the path, the one that is listed for the caller, the id of an access key that
/// nobody checks, or the only account in which the caller has permissions.
pub(crate) fn find<'a>(state: &'a State, identity: &'a Identity, head: &'a Parts) -> Option<&'a str> {
    let in_path = head.uri.path().split('/').find(|segment| !segment.is_empty());
    let key = identity.key_id.as_deref().filter(|_| identity.name.is_none());
    let is_known = |account: &&str| is_account(account) && state.settings.namespace(account).is_some();
    let listed = identity.name.as_deref().or(key).and_then(|caller| state.settings.listed_account(caller));
    in_path
        .filter(is_known)
        .or(listed)
        .or(key.filter(is_known))
        .or_else(|| of_caller(state, identity.name.as_deref()?))
}

/// Whether the client may have been given an account that its request does not show.
pub(crate) fn may_drop_path(head: &Parts) -> bool {
    let agent = head.headers.get(USER_AGENT).and_then(|agent| agent.to_str().ok());
    agent.is_some_and(|agent| agent.contains(JAVA_SDK))
}

/// Warns once if a call may find another topic than its program means. It cannot be
/// refused, because programs that do mean this one send the same request.
pub(crate) fn warn_if_ambiguous(call: &Call, action: &str) {
    static ACCOUNT: Once = Once::new();
    let settings = &call.state.settings;
    let is_of_sns = matches!(action, "CreateTopic" | "ListTopics");
    if is_of_sns && call.is_account_uncertain && settings.accounts.namespaces().len() > 1 {
        ACCOUNT.call_once(|| {
            tracing::warn!(
                "an SNS client for Java 2.x acts in the default account, whatever its endpoint says: only \
                 its key or gateway.sqs.caller_accounts can name another"
            );
        });
    }
}

fn of_caller<'a>(state: &'a State, caller: &str) -> Option<&'a str> {
    let settings = &state.settings;
    let directory = state.callers.directory();
    let may_observe = |namespace: &str| {
        directory.allows(caller, AccessAction::Observe, Resource::Namespace(namespace), None)
    };
    // Such a caller keeps its ARNs, also if the default namespace has a second account.
    if may_observe(settings.namespace(settings.default_account())?) {
        return None;
    }
    let mut namespaces = settings.accounts.namespaces().into_iter().filter(|name| may_observe(name));
    match (namespaces.next(), namespaces.next()) {
        (Some(only), None) => settings.account(only),
        _ => None,
    }
}
