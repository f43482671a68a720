//! `phalanx find`: finds objects by part of their name, URL or ARN, in all protocols and namespaces.

use std::collections::BTreeSet;

use phalanx_client::{Client, QueueStatsQuery, QueueStatsReader};
use phalanx_gateway::objects::{Object, ObjectId, PAGE_OBJECTS_MAX, Query, Section, Stored};
use phalanx_host::PROTOCOLS;

use super::json;
use super::list::fail_if_incomplete;
use crate::args::{CommonArgs, FindArgs};
use crate::command::connect;
use crate::command::queue::stats::with_upgrade_hint;
use crate::gateway_data::{internal_prefix, is_hidden};
use crate::object_kinds::{Kinds, Listing, search_text};
use crate::resources::kind_path;
use crate::terminal::output::{EXIT_FAILED, Failure, Outcome, show, table};

/// The protocol that is shown for resources which no gateway created.
const NATIVE: &str = "native";

/// Runs `phalanx find`. Like `grep`, it fails if it finds nothing.
pub async fn run(args: FindArgs, common: &CommonArgs) -> Outcome {
    let client = connect(common).await?;
    if args.message {
        return Box::pin(super::find_message::run(&client, args, common)).await;
    }
    let mut query = Query::new("").with_search(search_text(&args.text));
    query.namespace.clone_from(&common.namespace);
    let mut listing = Kinds::matching(|_| true).list(&client, &query, PAGE_OBJECTS_MAX).await;
    let namespaces = match query.namespace {
        Some(namespace) => vec![namespace],
        None => client.admin().list_namespaces().await.map_err(with_upgrade_hint)?,
    };
    for namespace in namespaces {
        add_native(&client.in_namespace(&namespace), &args, &mut listing).await?;
    }
    let found = &listing.objects;
    show(common.output, &found.iter().map(json::object).collect::<Vec<_>>(), || {
        if found.is_empty() {
            return format!(
                "nothing has {:?} in its name, URL or ARN (--message searches messages)",
                args.text
            );
        }
        table(&["kind", "name", "namespace", "also known as"], found.iter().map(row).collect())
    })?;
    fail_if_incomplete(&listing)?;
    if found.is_empty() { Err(Failure::silent(EXIT_FAILED)) } else { Ok(()) }
}

fn row(Object { id, aliases, .. }: &Object) -> Vec<String> {
    let kind = if id.protocol == NATIVE { id.kind.clone() } else { kind_path(&id.protocol, &id.kind) };
    vec![kind, id.name.clone(), id.namespace.clone(), aliases.first().cloned().unwrap_or_default()]
}

/// Adds the queues, subscriptions and topics that are not part of an object which was found.
async fn add_native(client: &Client, args: &FindArgs, listing: &mut Listing) -> Outcome {
    let admin = client.admin();
    let mut query = QueueStatsQuery::default();
    query.name = args.text.trim().to_lowercase();
    query.limit = PAGE_OBJECTS_MAX as u32;
    query.internal_prefix = internal_prefix(args.internal);
    let page = QueueStatsReader::default().read(&admin, &query).await?;
    listing.has_more |= page.matching > page.queues.len() as u64;
    listing.gaps.extend(page.missing_shards.iter().map(|shard| format!("no answer from shard {shard}")));
    let queues = page.queues.into_iter();
    let mut found: Vec<_> =
        queues.map(|one| (if one.is_subscription { "subscription" } else { "queue" }, one.name)).collect();
    for topic in admin.list_topics().await? {
        let is_shown = args.internal || !is_hidden(&Stored::Topic(topic.name.clone()), &topic.annotations);
        if is_shown && topic.name.to_lowercase().contains(&query.name) {
            found.push(("topic", topic.name));
        }
    }
    let wholes = listing
        .objects
        .iter()
        .filter(|one| one.id.namespace == client.namespace() && holds_messages(&one.id));
    let parts: BTreeSet<&str> = wholes.flat_map(|one| &one.stored).map(Stored::name).collect();
    found.retain(|(_, name)| args.internal || !parts.contains(name.as_str()));
    let ids = found.into_iter().map(|(kind, name)| ObjectId::new(NATIVE, kind, client.namespace(), name));
    listing.objects.extend(ids.map(Object::new));
    Ok(())
}

fn holds_messages(id: &ObjectId) -> bool {
    let kind = PROTOCOLS.named(&id.protocol).and_then(|protocol| protocol.kind(&id.kind));
    kind.is_some_and(|kind| {
        matches!(kind.section, Section::Queues | Section::Topics | Section::Subscriptions)
    })
}
