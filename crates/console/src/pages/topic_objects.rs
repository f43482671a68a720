//! The topics that clients of gateways created, each with its subscriptions below it.

use std::collections::{BTreeMap, BTreeSet};

use maud::{Html, html};
use phalanx_gateway::objects::{Object, ObjectId, PAGE_OBJECTS_MAX, Section, Value};

use super::objects::SECTION_ROWS;
use crate::html::object_detail::inline_fields;
use crate::html::object_table::{self, RowExtras};
use crate::html::text::{counted, thousands};
use crate::html::value::{harm_state, object_name};
use crate::html::widgets::{card, columns, name, table};
use crate::objects::{self, Listing, kind_title, object_link, objects_of};
use crate::web::request::PageRequest;

/// Subscriptions below each topic. Its own page has more.
const CHILDREN_SHOWN: usize = 6;

pub struct TopicObjects {
    topics: Vec<Listing>,
    children: BTreeMap<ObjectId, Vec<Object>>,
    /// Subscriptions whose topic is not on the page.
    others: Vec<Listing>,
}

impl TopicObjects {
    pub async fn read(request: &PageRequest, search: &str) -> Self {
        let query = objects::query(request).with_search(search).with_limit(SECTION_ROWS);
        let all = objects::query(request).with_limit(PAGE_OBJECTS_MAX);
        let (topics, mut others) = tokio::join!(
            objects::list(request, &|_, kind| kind.section == Section::Topics, &query),
            objects::list(request, &|_, kind| kind.section == Section::Subscriptions, &all),
        );
        let shown: BTreeSet<&ObjectId> = objects_of(&topics).map(|topic| &topic.id).collect();
        let mut children: BTreeMap<ObjectId, Vec<Object>> = BTreeMap::new();
        for listing in &mut others {
            for object in std::mem::take(&mut listing.page.objects) {
                match object.parent.clone().filter(|parent| shown.contains(parent)) {
                    Some(parent) => children.entry(parent).or_default().push(object),
                    None if query.matches(&object) => listing.page.objects.push(object),
                    None => {}
                }
            }
            if listing.page.next.is_some() {
                let count = thousands(PAGE_OBJECTS_MAX as u64);
                listing
                    .page
                    .gaps
                    .push(format!("past {count} subscriptions, only a topic's own page has all"));
            }
            listing.keep_largest("waiting", SECTION_ROWS);
        }
        Self { topics, children, others }
    }

    /// Whether it is known that there is nothing to show.
    pub fn is_empty(&self) -> bool {
        let mut pages = self.topics.iter().chain(&self.others).map(|listing| &listing.page);
        pages.all(|page| page.objects.is_empty() && page.gaps.is_empty())
    }

    /// Whether the gateway of this object has listed its topics.
    pub fn covers(&self, id: &ObjectId) -> bool {
        self.topics.iter().any(|Listing { protocol, page, .. }| {
            protocol.name == id.protocol && (page.gaps.is_empty() || !page.objects.is_empty())
        })
    }

    /// Whether one of the objects is this stored topic. A plain topic of SNS has no annotation that tells.
    pub fn shows(&self, topic: &str) -> bool {
        objects_of(&self.topics).flat_map(|object| &object.stored).any(|stored| stored.name() == topic)
    }

    pub fn render(&self, request: &PageRequest) -> Html {
        let children = |topic: &Object, column_count| self.child_rows(topic, column_count);
        let extras = RowExtras { buttons: None, children: Some(&children) };
        html! {
            (object_table::gaps(&[&self.topics[..], &self.others].concat()))
            (object_table::cards(request, &self.topics, extras))
            (object_table::cards(request, &self.others, RowExtras::default()))
        }
    }

    fn child_rows(&self, topic: &Object, column_count: usize) -> Html {
        let children = self.children.get(&topic.id).map_or(&[][..], Vec::as_slice);
        // The topic also counts those in other namespaces.
        let listed_count = children.len() as u64;
        let has_more = children.len() > CHILDREN_SHOWN
            || matches!(topic.field("subscriptions"), Some(Value::Count(all)) if *all > listed_count);
        html! {
            @for child in children.iter().take(CHILDREN_SHOWN) {
                tr.child { td colspan=(column_count) { div.row {
                    (object_name(&child.id))
                    @if let Some(trouble) = &child.trouble { (harm_state(child, trouble.harm)) }
                    (inline_fields(child))
                } } }
            }
            @if has_more {
                tr.child { td colspan=(column_count) {
                    div.row { a href=(object_link(&topic.id)) { "All subscriptions" } }
                } }
            }
        }
    }
}

/// Topics whose gateway is off or silent, each with the number of its parts. They are still one row each.
pub fn unserved(request: &PageRequest, part_counts: &BTreeMap<ObjectId, u64>) -> Html {
    let stored = request.link("topics").with("internal", 1);
    let rows = html! {
        @for (id, count) in part_counts.iter().take(SECTION_ROWS) {
            tr {
                td { (name(&id.name)) }
                td { (kind_title(request, id)) }
                td { a href=(stored.clone().with("q", &id.name)) { (counted(*count, "part")) } }
            }
        }
    };
    let title = "Topics whose gateway does not answer";
    let count = html! { span.quiet { (part_counts.len().min(SECTION_ROWS)) " of " (part_counts.len()) } };
    html! {
        @if !part_counts.is_empty() {
            (card(title, count, table(title, "n3", columns(&["Name", "Kind", "Stored as"]), rows)))
        }
    }
}
