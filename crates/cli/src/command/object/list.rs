//! The `list` command for any kind of object.

use phalanx_client::{Client, Error};
use phalanx_gateway::objects::{Object, Query, Section, Stored};

use super::{instead_of_native, json, text};
use crate::args::{CommonArgs, ObjectListArgs, OutputFormat};
use crate::command::{connect, with_create_hint};
use crate::object_kinds::{Kinds, Listing, failure, search_text, title};
use crate::terminal::output::{Failure, Outcome, show};

/// Maximum number of objects of one kind in a list.
const LISTED_MAX: usize = 1_000_000;

pub(super) async fn run(kind: &str, args: ObjectListArgs, common: &CommonArgs) -> Outcome {
    let kinds = Kinds::parse(kind, args.protocol.as_deref())?;
    let client = connect(common).await?;
    let search = search_text(args.search.as_deref().unwrap_or_default());
    let mut query = Query::new("").with_search(search).with_only_trouble(args.in_trouble);
    query.namespace = (!args.all_namespaces).then(|| client.namespace().to_owned());
    if let Some(name) = &args.queue {
        let (namespace, stored) = stored_queue(&client, name).await?;
        query = query.with_namespace(namespace).with_stored(stored);
    }
    let mut listing = kinds.list(&client, &query, LISTED_MAX).await;
    if let Some(refusal) = listing.refusal {
        return Err(failure(refusal));
    }
    if let Some(name) = &args.topic {
        keep_those_of_topic(&client, name, &mut listing.objects).await?;
    }
    show(common.output, &listing.objects.iter().map(json::object).collect::<Vec<_>>(), || {
        if !listing.objects.is_empty() {
            return text::objects(&listing.objects, query.namespace.as_deref());
        }
        let place = query.namespace.map(|name| format!(" in namespace {name} (-A looks in all)"));
        format!("no {} found{}", kinds.0[0].1.plural, place.unwrap_or_default())
    })?;
    fail_if_incomplete(&listing)
}

/// Runs `subscription list` or `binding list` for a gateway's topic or exchange. `error` is the failure of
/// the native call.
pub async fn children(
    client: &Client,
    kind: &str,
    parent: &str,
    error: Error,
    output: OutputFormat,
) -> Outcome {
    let Some(detail) =
        instead_of_native(client, &[Section::Topics, Section::Routing], parent, &error).await?
    else {
        return Err(with_create_hint("topic", parent)(error));
    };
    let id = detail.object.id;
    let kinds = Kinds::parse(kind, Some(&id.protocol))?;
    let listing = kinds.list(client, &Query::new("").with_parent(id.clone()), LISTED_MAX).await;
    if let Some(refusal) = listing.refusal {
        return Err(failure(refusal));
    }
    show(output, &listing.objects.iter().map(json::object).collect::<Vec<_>>(), || {
        if listing.objects.is_empty() {
            return format!("{} has no {kind}", title(&id));
        }
        text::objects(&listing.objects, Some(&id.namespace))
    })?;
    fail_if_incomplete(&listing)
}

/// Fails if objects are missing, so that a script cannot mistake the list for complete.
pub(super) fn fail_if_incomplete(listing: &Listing) -> Outcome {
    if listing.has_more {
        return Err(Failure::new("there are more results: narrow the search"));
    }
    if !listing.gaps.is_empty() {
        return Err(Failure::new(format!("the list may be incomplete: {}", listing.gaps.join("; "))));
    }
    Ok(())
}

/// The namespace and native resource of a queue, given its native name or the name that its clients use.
async fn stored_queue(client: &Client, name: &str) -> Result<(String, Stored), Failure> {
    match client.admin().queue_stats_of(name).await {
        Ok(queue) => {
            let stored = if queue.is_subscription { Stored::Subscription } else { Stored::Queue };
            Ok((client.namespace().to_owned(), stored(queue.name)))
        }
        Err(error) => {
            let detail =
                instead_of_native(client, &[Section::Queues, Section::Subscriptions], name, &error).await?;
            let object = detail.map(|detail| detail.object);
            Ok(object
                .and_then(|one| Some((one.id.namespace, one.stored.into_iter().next()?)))
                .ok_or(error)?)
        }
    }
}

async fn keep_those_of_topic(client: &Client, name: &str, objects: &mut Vec<Object>) -> Outcome {
    let (name, parts) = match client.admin().topic_info(name).await {
        Ok(_) => (name.to_owned(), vec![Stored::Topic(name.to_owned())]),
        Err(error) => {
            let topic =
                instead_of_native(client, &[Section::Topics], name, &error).await?.ok_or(error)?.object;
            (topic.id.name, topic.stored)
        }
    };
    let parts = std::collections::BTreeSet::from_iter(parts);
    objects.retain(|object| {
        object.parent.as_ref().is_some_and(|parent| parent.name == name)
            || object.stored.iter().any(|stored| parts.contains(stored))
    });
    Ok(())
}
