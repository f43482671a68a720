//! Runs an action on a gateway's object, provided that it still matches its preview.

use maud::{Html, html};
use phalanx_gateway::objects::{Action, Inputs, Kind, Object, ObjectError, ObjectId, Outcome, Section};
use phalanx_gateway::test_message::SEND;

use super::{Confirmation, Done, check_name_field, name_field};
use crate::html::object_detail::{self, typed_inputs};
use crate::html::text::Visible;
use crate::html::value::shown_name;
use crate::objects::{self, DELETE, full_kind, object_link, section_page};
use crate::web::error::{PageError, PageResult};
use crate::web::request::PageRequest;

/// The field that has what was typed for the preview, and the inputs that do exactly what it showed.
const PREVIEWED: &str = "previewed";

pub async fn ask(request: &PageRequest) -> PageResult<Confirmation> {
    let (id, kind) = objects::requested_id(request)?;
    let (object, action) = offered_action(request, &id).await?;
    let typed = typed_inputs(request, &action);
    let lacking = action.inputs.iter().find(|input| input.is_required && !typed.contains_key(&input.key));
    let preview = match lacking {
        Some(input) => html! { p.empty { "Fill in “" (Visible(&input.title)) "” to see what will happen." } },
        None => match request.objects().act(&id, &action.name, &typed, true).await {
            Ok(outcome) => preview(request, &typed, &outcome),
            Err(error) => PageError::from(error).banner(),
        },
    };
    let content = html! {
        p.row { (object_detail::inline_fields(&object)) }
        @if !action.inputs.is_empty() {
            div.question {
                (object_detail::input_fields(&action, &typed, true))
                // Enter presses the first button of a form, which must not be the one that changes.
                button name="preview" value="1" formnovalidate { "Preview" }
            }
        }
        div #preview.card aria-live="polite" { (preview) }
        @if needs_name(kind, &object, &action) { (name_field(shown_name(&id))) }
    };
    let mut command =
        request.command("object run").argument(full_kind(&id)).argument(&id.name).argument(&action.name);
    for (key, value) in &typed {
        command = command.argument(format!("{key}={value}"));
    }
    Ok(Confirmation {
        section: section_page(kind.section).0,
        title: format!("{}: {}", action.title, shown_name(&id)),
        content,
        command,
        button: action.title,
        is_destructive: action.name != SEND,
        missing: None,
        back: object_link(&id),
    })
}

pub async fn run(request: &PageRequest) -> PageResult<Done> {
    let (id, kind) = objects::requested_id(request)?;
    let (object, action) = offered_action(request, &id).await?;
    let previewed: Option<(Inputs, Inputs)> =
        request.params.form_field(PREVIEWED).and_then(|json| serde_json::from_str(json).ok());
    let typed = typed_inputs(request, &action);
    let confirmed = previewed.filter(|(seen, _)| *seen == typed).map(|(_, confirmed)| confirmed);
    // A message is what was typed, so it need not wait for a preview.
    let Some(confirmed) = confirmed.or((action.name == SEND).then_some(typed)) else {
        return Err(PageError::Input("Nothing was changed. Look at this preview first.".to_owned()));
    };
    if needs_name(kind, &object, &action) {
        check_name_field(request, shown_name(&id))?;
    }
    let outcome = request.objects().act(&id, &action.name, &confirmed, false).await?;
    let may_be_gone =
        action.name == DELETE || matches!(kind.section, Section::Connections | Section::Sessions);
    let next = if may_be_gone { request.link(section_page(kind.section).0) } else { object_link(&id) };
    Ok(Done::new(html! { (Visible(&outcome.summary)) }, next))
}

async fn offered_action(request: &PageRequest, id: &ObjectId) -> PageResult<(Object, Action)> {
    let name = request.params.text("do");
    let detail = request.objects().describe(id).await?;
    let action = detail.actions.into_iter().find(|action| action.is_change && action.name == name);
    let refusal = || ObjectError::Denied(format!("this {} has no action {name:?} that you may run", id.kind));
    Ok((detail.object, action.ok_or_else(refusal)?))
}

/// Whether its name must be typed. A single route, such as a binding, holds nothing that would be lost.
fn needs_name(kind: &Kind, object: &Object, action: &Action) -> bool {
    action.name == DELETE && !(kind.section == Section::Routing && object.parent.is_some())
}

fn preview(request: &PageRequest, typed: &Inputs, outcome: &Outcome) -> Html {
    let confirmed = if outcome.confirmed_inputs.is_empty() { typed } else { &outcome.confirmed_inputs };
    html! {
        (object_detail::outcome(request, outcome))
        input type="hidden" name=(PREVIEWED) value=(serde_json::json!([typed, confirmed]).to_string());
    }
}
