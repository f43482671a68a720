//! Creates, changes and deletes a policy.

use maud::{Html, html};
use phalanx_client::{AccessAction, Extended, Policy};
use phalanx_formats::parse;

use super::settings_form::SettingsForm;
use super::{Confirmation, Done, seen_field, text_field};
use crate::html::text::counted;
use crate::html::widgets::name;
use crate::pages::policies::queues_matching;
use crate::settings::settings_of;
use crate::web::error::{PageError, PageResult};
use crate::web::permissions::Permissions;
use crate::web::request::PageRequest;

pub async fn ask_put(request: &PageRequest) -> PageResult<Confirmation> {
    let current = current(request).await?;
    let params = &request.params;
    let is_new = current.name.is_empty();
    let precedence = current.precedence.to_string();
    let pattern = params.get("pattern").unwrap_or(&current.pattern).trim();
    let form =
        SettingsForm { request, settings: settings_of(false), current: current.settings(), policies: None };
    let content = html! {
        (seen_field(request, "version", fingerprint(&current)))
        div.fields {
            @if is_new { (text_field(request, "new-name", "Name", "", "")) }
            (text_field(
                request,
                "pattern",
                "Pattern",
                &current.pattern,
                "* is one word between dots, # any number of words.",
            ))
            (text_field(
                request,
                "precedence",
                "Precedence",
                &precedence,
                "Of two policies, the higher one wins.",
            ))
        }
        p #estimate { (reach(request, pattern).await) }
        (form.fields(None))
    };
    let or = |text: &str, placeholder: &str| {
        if text.is_empty() { placeholder.to_owned() } else { text.to_owned() }
    };
    let command = request
        .command("policy put")
        .argument(or(policy_name(request), "NAME"))
        .argument(or(pattern, "PATTERN"));
    Ok(Confirmation {
        section: "policies",
        title: if is_new {
            "Create a policy".to_owned()
        } else {
            format!("Change the policy {}", current.name)
        },
        content,
        command: form
            .add_all(command.option("precedence", params.get("precedence").unwrap_or(&precedence).trim())),
        button: "Save".to_owned(),
        is_destructive: false,
        missing: Permissions::read(request, "").await.lacks(AccessAction::Manage),
        back: request.link("policies"),
    })
}

pub async fn put(request: &PageRequest) -> PageResult<Done> {
    let current = current(request).await?;
    let policy = policy_name(request);
    if request.params.seen("version") != Some(fingerprint(&current)) {
        return Err(PageError::Stale("Nothing was saved: somebody has changed the policy meanwhile.".into()));
    }
    if current.name.is_empty() && request.admin.policies().await?.iter().any(|other| other.name == policy) {
        return Err(PageError::Input(format!(
            "A policy {policy} exists. Change it, or choose another name."
        )));
    }
    let form =
        SettingsForm { request, settings: settings_of(false), current: current.settings(), policies: None };
    let read = |text: &str| u32::try_from(parse::count(text)?).map_err(|_| "too large".to_owned());
    let precedence = request.params.parsed("precedence", "Precedence", read)?.unwrap_or(0);
    let pattern = request.params.typed("pattern").to_owned();
    let wanted =
        form.read()?.map(|settings| Policy { name: policy.to_owned(), pattern, precedence, settings });
    request.admin.extended().put_policy(wanted).await?;
    Ok(Done::new(
        html! { "The policy " (name(policy)) " is saved, and its queues have its settings." },
        request.link("policies"),
    ))
}

pub async fn ask_delete(request: &PageRequest) -> PageResult<Confirmation> {
    let policy = current(request).await?;
    Ok(Confirmation {
        section: "policies",
        title: format!("Delete the policy {}", policy.name),
        content: html! {
            p { (reach(request, &policy.pattern).await) " They lose the settings that they have from it." }
        },
        command: request.command("policy delete").argument(&policy.name),
        button: "Delete the policy".to_owned(),
        is_destructive: true,
        missing: Permissions::read(request, "").await.lacks(AccessAction::Manage),
        back: request.link("policies"),
    })
}

pub async fn delete(request: &PageRequest) -> PageResult<Done> {
    request.admin.delete_policy(request.name()).await?;
    Ok(Done::new(html! { "The policy " (name(request.name())) " is deleted." }, request.link("policies")))
}

/// Policies have no versions. This tells whether one is still what the form has shown.
fn fingerprint(policy: &Extended<Policy>) -> u64 {
    crc32fast::hash(format!("{policy:?}").as_bytes()).into()
}

fn policy_name(request: &PageRequest) -> &str {
    if request.name().is_empty() { request.params.typed("new-name") } else { request.name() }
}

/// The policy that the address names; an empty one if it names none.
async fn current(request: &PageRequest) -> PageResult<Extended<Policy>> {
    if request.name().is_empty() {
        return Ok(Extended::default());
    }
    let found =
        request.admin.extended().policies().await?.into_iter().find(|policy| policy.name == request.name());
    found.ok_or_else(|| PageError::Input(format!("There is no policy {}.", request.name())))
}

async fn reach(request: &PageRequest, pattern: &str) -> Html {
    let matching = if pattern.is_empty() { None } else { queues_matching(request, pattern).await };
    html! { @if let Some(page) = matching { "The pattern fits " (counted(page.matching, "queue")) " now." } }
}
