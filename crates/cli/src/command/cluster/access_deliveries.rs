//! Warns about deliveries that continue although the user who set them up may no longer read the messages
//! (ADR 0089).

use std::time::Duration;

use phalanx_client::{AccessAction, AccessQuestion, Client};
use phalanx_formats::escape::escape_line;
use phalanx_gateway::objects::{ObjectError, Query, Section, Value};
use phalanx_gateway::relay::REVOKED_AUTHOR_FIELD;

use crate::object_kinds::{Kinds, title};
use crate::terminal::output::note;

/// Maximum number of subscriptions that are searched in one protocol.
const OBJECTS_MAX: usize = 100_000;
const GATEWAYS_WAIT: Duration = Duration::from_secs(10);
const INCOMPLETE: &str = "warning: not all subscriptions were searched for revoked authors";

/// Prints warnings and never fails, because the rules have already been changed.
pub(super) async fn warn_of_deliveries(client: &Client) {
    let kinds = Kinds::matching(|kind| kind.section == Section::Subscriptions);
    let query = Query::new("");
    let listing = Box::pin(kinds.list(client, &query, OBJECTS_MAX));
    let Ok(listing) = tokio::time::timeout(GATEWAYS_WAIT, listing).await else {
        return note(&format!("{INCOMPLETE}: the gateways did not respond in time"));
    };
    for object in &listing.objects {
        if let Some(Value::Text(author)) = object.field(REVOKED_AUTHOR_FIELD) {
            note(&escape_line(&format!(
                "warning: {} in {} goes on delivering, although {author}, who set it up, may no longer \
                 receive from it; change or delete it to stop that",
                title(&object.id),
                object.id.namespace
            )));
        }
    }
    if let Some(gap) = listing.gaps.first() {
        note(&format!("{INCOMPLETE}: {gap}"));
    } else if listing.has_more {
        note(&format!("{INCOMPLETE}: a protocol has more than {OBJECTS_MAX}"));
    } else if !matches!(listing.refusal, Some(ObjectError::NotServed(_))) && lacks_observe(client).await {
        note(&format!("{INCOMPLETE}: that needs `observe` on `*`"));
    }
}

/// Whether the caller cannot see all objects. `cluster` is enough to change rules, but lists silently omit
/// what their caller may not observe.
async fn lacks_observe(client: &Client) -> bool {
    // Only a rule for all names covers this one.
    let questions = [AccessQuestion::new(AccessAction::Observe, client.namespace(), "-")];
    let check = client.admin().check_access(None, &questions).await;
    check.is_ok_and(|check| check.decisions.iter().any(|decision| !decision.is_allowed))
}
