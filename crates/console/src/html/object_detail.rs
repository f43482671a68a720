//! The sections of an object's page, which the queue and preview pages also use.

use maud::{Html, html};
use phalanx_gateway::objects::{Action, Detail, Field, Inputs, Object, ObjectId, Outcome, Role, Value};
use phalanx_gateway::test_message::BODY;

use super::text::Visible;
use super::value::{cell, heading, object_name, whole};
use super::widgets::{Tone, banner, button, card, name};
use super::{flow, object_table};
use crate::objects::{DELETE, Ownership, action_link, kind_title};
use crate::web::request::PageRequest;

/// `fields`, and then the facts and other names of the object. Empty if there are none.
pub fn facts(title: &str, aside: Html, detail: &Detail, fields: &[&Field]) -> Html {
    let object = &detail.object;
    // A fact may be the whole of what the row has only a part of.
    let fields = fields.iter().copied().filter(|field| Field::find(&detail.facts, &field.key).is_none());
    let fields: Vec<&Field> = fields.chain(&detail.facts).collect();
    let is_shown =
        |alias: &str| alias == object.id.name || fields.iter().any(|field| field.value == alias.into());
    let aliases: Vec<&String> = object.aliases.iter().filter(|alias| !is_shown(alias)).collect();
    let list = html! {
        dl.facts.wide {
            @for field in &fields {
                dt { (heading(field)) } dd { (whole(&object.id.namespace, &field.value)) }
            }
            @if !aliases.is_empty() {
                dt { "Also found as" } dd { @for alias in &aliases { div { (name(alias)) } } }
            }
        }
    };
    html! { @if !fields.is_empty() || !aliases.is_empty() { (card(title, aside, list)) } }
}

/// The row of an object on one line, without what it lacks.
pub fn inline_fields(object: &Object) -> Html {
    let says_something = |field: &&Field| match &field.value {
        Value::Empty | Value::Flag(false) | Value::Trend(_) => false,
        Value::Object(id) => Some(id) != object.parent.as_ref(),
        _ => true,
    };
    html! {
        @for field in object.fields.iter().filter(says_something) {
            span { small { (heading(field)) } " " (cell(&object.id.namespace, &field.value)) }
        }
    }
}

pub fn picture(detail: &Detail) -> Html {
    html! {
        @if !detail.edges.is_empty() {
            (card("Where messages go", html! {}, flow::render(&detail.object.id.namespace, &detail.edges)))
        }
    }
}

pub fn tables(request: &PageRequest, detail: &Detail) -> Html {
    html! {
        @for table in &detail.tables {
            (card(&table.title, html! {}, object_table::rows(request, table, Some(&request.here()))))
        }
    }
}

pub fn change_button(id: &ObjectId, action: &Action) -> Html {
    let style = if action.name == DELETE { "danger" } else { "" };
    button(&format!("{} …", action.title), &action_link(id, &action.name), style, None)
}

/// What was typed for an action, or else the defaults. Empty fields are left out.
pub fn typed_inputs(request: &PageRequest, action: &Action) -> Inputs {
    let values = action.inputs.iter().map(|input| {
        let typed = request.params.get(&field_name(&input.key)).unwrap_or(&input.default);
        // Browsers send each line break as CR LF, and scripts as LF.
        (input.key.clone(), typed.replace("\r\n", "\n"))
    });
    values.filter(|(_, value)| !value.is_empty()).collect()
}

pub fn input_fields(action: &Action, typed: &Inputs, has_focus: bool) -> Html {
    html! {
        @for (index, input) in action.inputs.iter().enumerate() {
            @let list = (!input.choices.is_empty()).then(|| format!("{}-{}", action.name, input.key));
            label {
                (Visible(&input.title))
                @if input.key == BODY {
                    // HTML drops the first line break.
                    textarea name=(field_name(BODY)) rows="6" autofocus[has_focus] spellcheck="false" {
                        "\n" (typed.get(BODY).map_or("", String::as_str))
                    }
                } @else {
                    input name=(field_name(&input.key)) value=[typed.get(&input.key)] list=[&list]
                        required[input.is_required] autofocus[has_focus && index == 0] autocapitalize="none"
                        spellcheck="false";
                }
                @if !input.hint.is_empty() { small { (Visible(&input.hint)) } }
            }
            @if let Some(id) = list {
                datalist id=(id) { @for choice in &input.choices { option value=(choice) {} } }
            }
        }
    }
}

pub fn outcome(request: &PageRequest, outcome: &Outcome) -> Html {
    html! {
        p.summary { (Visible(&outcome.summary)) }
        @if !outcome.edges.is_empty() { (flow::render(request.namespace(), &outcome.edges)) }
        @for table in outcome.tables.iter().filter(|table| !table.rows.is_empty()) {
            (object_table::rows(request, table, None))
        }
    }
}

/// Tells who looks at a native queue or topic what it is to a gateway.
pub fn ownership(request: &PageRequest, ownership: &Ownership) -> Html {
    html! {
        @match ownership {
            Ownership::Native => {}
            Ownership::Internal => {
                @let text = html! { "A gateway keeps this for itself, and its clients depend on it." };
                (banner(Tone::Warning, text, html! {}))
            }
            Ownership::Object(id, role) => p {
                @match role {
                    Role::Part(part) => { "This is " (Visible(part)) " of the " }
                    Role::DeadLetters => "This has the dead letters of the ",
                    Role::Whole | Role::Transient | Role::Internal => "This is the ",
                }
                (kind_title(request, id)) " " (object_name(id)) "."
            },
        }
    }
}

/// A gateway's keys must not meet the console's own parameters.
fn field_name(key: &str) -> String {
    format!("input-{key}")
}
