//! Tables whose columns a gateway chooses: lists of objects, and the tables of one object.

use std::collections::{BTreeMap, BTreeSet};

use maud::{Html, html};
use phalanx_gateway::objects::{Field, Object, Table, Value};

use super::text::{Visible, listed, thousands};
use super::value::{amount, cell, harm_state, heading, object_name};
use super::widgets::{Tone, banner, card, table};
use crate::objects::Listing;
use crate::web::link::Link;
use crate::web::request::PageRequest;

/// Columns whose cells have a bar, so that the eye finds the largest.
const BAR_KEYS: [&str; 2] = ["lag", "held"];
/// Reasons that a banner about gaps names.
const GAPS_SHOWN: usize = 3;

/// Renders the rows below an object, given the number of columns.
type ChildRows<'a> = &'a dyn Fn(&Object, usize) -> Html;

/// What a page adds to the row of each object.
#[derive(Clone, Copy, Default)]
pub struct RowExtras<'a> {
    /// The content of a last cell.
    pub buttons: Option<&'a dyn Fn(&Object) -> Html>,
    pub children: Option<ChildRows<'a>>,
}

struct Column<'a> {
    field: &'a Field,
    /// `None`: it has no amounts.
    largest: Option<f64>,
}

/// A card for each kind that has objects.
pub fn cards(request: &PageRequest, listings: &[Listing], extras: RowExtras<'_>) -> Html {
    html! {
        @for listing in listings.iter().filter(|listing| !listing.page.objects.is_empty()) {
            @let count = thousands(listing.page.objects.len() as u64);
            @let aside = html! {
                @if listing.page.next.is_some() {
                    a href=(listing.link(request)) { "More than these " (count) }
                } @else { span.quiet { (count) } }
            };
            (card(&listing.title(), aside, objects(request, listing, extras)))
        }
    }
}

pub fn objects(request: &PageRequest, listing: &Listing, extras: RowExtras<'_>) -> Html {
    let objects = &listing.page.objects;
    let columns = columns(&mut objects.iter().flat_map(|object| &object.fields));
    let has_namespaces = objects.iter().any(|object| object.id.namespace != request.namespace());
    let order = if request.page == "objects" { request.params.text("order") } else { "" };
    let head = html! {
        th { "Name" }
        @if has_namespaces { th { "Namespace" } }
        (headings(&columns, Some(&listing.link(request)), order))
        @if extras.buttons.is_some() { th { span.unseen { "Actions" } } }
    };
    let rows = html! {
        @for object in objects {
            tr {
                td {
                    (object_name(&object.id))
                    @if let Some(trouble) = &object.trouble { " " (harm_state(object, trouble.harm)) }
                }
                @if has_namespaces { td { (Visible(&object.id.namespace)) } }
                (cells(&object.id.namespace, &columns, &object.fields, objects.len()))
                @if let Some(buttons) = extras.buttons { td.end { (buttons(object)) } }
            }
            @if let Some(children) = extras.children {
                (children(object, 1 + usize::from(has_namespaces) + columns.len()))
            }
        }
    };
    table(&listing.title(), "objects", head, rows)
}

/// Renders a table. With `ordered_at`, the headings of numeric columns link to that page, sorted by the
/// column.
pub fn rows(request: &PageRequest, source: &Table, ordered_at: Option<&Link>) -> Html {
    let order = request.params.text("order");
    let mut rows: Vec<&Vec<Field>> = source.rows.iter().collect();
    rows.sort_by(|one, other| largest_first(one, other, order));
    let columns = columns(&mut source.rows.iter().flatten());
    let body = html! { @for row in &rows { tr { (cells(request.namespace(), &columns, row, rows.len())) } } };
    html! {
        @if rows.is_empty() { p.empty { "None." } } @else {
            (table(&source.title, "objects", headings(&columns, ordered_at, order), body))
        }
        @if source.omitted > 0 { footer { p.quiet { (thousands(source.omitted)) " more are not shown." } } }
    }
}

pub fn largest_first(one: &[Field], other: &[Field], key: &str) -> std::cmp::Ordering {
    let size = |row| Field::find(row, key).and_then(amount).unwrap_or(-1.0);
    size(other).total_cmp(&size(one))
}

/// Why objects may be missing: each reason once, with the systems that it concerns.
pub fn gap_texts(listings: &[Listing]) -> Vec<String> {
    let mut systems: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for listing in listings {
        for gap in &listing.page.gaps {
            systems.entry(gap).or_default().insert(listing.protocol.system);
        }
    }
    systems.into_iter().map(|(gap, systems)| format!("{gap} ({})", listed(systems))).collect()
}

pub fn gap_banner(gaps: &[String]) -> Html {
    let (shown, others) = gaps.split_at(gaps.len().min(GAPS_SHOWN));
    let text = html! {
        "Something may be missing here: " (Visible(&shown.join("; ")))
        @if !others.is_empty() { "; and " (others.len()) " more" }
        "."
    };
    html! { @if !gaps.is_empty() { (banner(Tone::Warning, text, html! {})) } }
}

pub fn gaps(listings: &[Listing]) -> Html {
    gap_banner(&gap_texts(listings))
}

/// The keys in the order in which they appear, without those that have no value in any row.
fn columns<'a>(fields: &mut dyn Iterator<Item = &'a Field>) -> Vec<Column<'a>> {
    let mut columns: Vec<Column<'a>> = Vec::new();
    for field in fields {
        let largest = amount(&field.value);
        match columns.iter_mut().find(|column| column.field.key == field.key) {
            Some(column) if largest > column.largest || column.field.value == Value::Empty => {
                *column = Column { field, largest };
            }
            Some(_) => {}
            None => columns.push(Column { field, largest }),
        }
    }
    columns.retain(|column| column.field.value != Value::Empty);
    columns
}

fn headings(columns: &[Column<'_>], ordered_at: Option<&Link>, order: &str) -> Html {
    html! {
        @for Column { field, largest } in columns {
            @let is_current = field.key == order;
            th.end[largest.is_some()] aria-sort=[is_current.then_some("descending")] {
                @if let Some(link) = ordered_at.filter(|_| largest.is_some()) {
                    @let key = if is_current { "" } else { &field.key };
                    a href=(link.clone().with("order", key)) { (heading(field)) }
                } @else { (heading(field)) }
            }
        }
    }
}

fn cells(namespace: &str, columns: &[Column<'_>], row: &[Field], row_count: usize) -> Html {
    html! {
        @for Column { field, largest } in columns {
            @let value = Field::find(row, &field.key).unwrap_or(&Value::Empty);
            td.end[largest.is_some()] {
                (cell(namespace, value))
                @if row_count > 1 && BAR_KEYS.contains(&&*field.key) && *largest > Some(0.0) {
                    progress value=(amount(value).unwrap_or(0.0)) max=[largest] aria-hidden="true" {}
                }
            }
        }
    }
}
