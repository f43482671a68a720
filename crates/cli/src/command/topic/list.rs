//! `phalanx topic list`: the native topics, and those of each gateway in its own terms.

use std::collections::BTreeSet;

use phalanx_client::Client;
use phalanx_gateway::objects::{Query, Section, Stored};

use super::{TopicJson, topic_json};
use crate::args::OutputFormat;
use crate::command::object::objects_text;
use crate::gateway_data::is_hidden;
use crate::object_kinds::{Kinds, Listing};
use crate::terminal::output::{Outcome, note, print_json, print_line, table};

pub(super) async fn run(client: &Client, shows_internal: bool, output: OutputFormat) -> Outcome {
    let mut topics = client.admin().extended().list_topics().await?;
    topics
        .retain(|topic| shows_internal || !is_hidden(&Stored::Topic(topic.name.clone()), &topic.annotations));
    let mut rows: Vec<TopicJson> = topics.iter().map(topic_json).collect();
    if output == OutputFormat::Json {
        // Scripts rely on a uid and a shard in each row, which only a partition has.
        return print_json(&rows);
    }
    let mut listing = Listing::default();
    if !shows_internal {
        let query = Query::new("").with_namespace(client.namespace());
        listing =
            Kinds::matching(|kind| kind.section == Section::Topics).list(client, &query, usize::MAX).await;
    }
    // Topics that no gateway reports are shown in their native form.
    let parts: BTreeSet<&str> =
        listing.objects.iter().flat_map(|object| &object.stored).map(Stored::name).collect();
    rows.retain(|topic| !parts.contains(topic.name.as_str()));
    let mut tables = Vec::from_iter((!rows.is_empty()).then(|| native_table(&rows)));
    tables.extend(
        (!listing.objects.is_empty()).then(|| objects_text(&listing.objects, Some(client.namespace()))),
    );
    if tables.is_empty() {
        tables.push("no topics; `phalanx topic create NAME` makes one".to_owned());
    }
    print_line(&tables.join("\n\n"));
    if rows.iter().any(|topic| topic.object.is_some()) {
        listing.gaps.iter().for_each(|gap| note(gap));
    }
    Ok(())
}

fn native_table(topics: &[TopicJson]) -> String {
    let mut head = vec!["topic", "shard", "state", "settings version"];
    head.extend(topics.iter().any(|topic| topic.object.is_some()).then_some("made as"));
    let row = |topic: &TopicJson| {
        let mut cells =
            vec![topic.name.clone(), topic.shard.to_string(), topic.state.clone(), topic.version.to_string()];
        cells.extend(topic.object.iter().map(|object| object.text(&topic.name)));
        cells
    };
    table(&head, topics.iter().map(row).collect())
}
