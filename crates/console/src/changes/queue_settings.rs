//! Creates a queue, and changes the settings of a queue or a subscription.

use maud::html;
use phalanx_client::{Annotations, Error, Extended, Queue, Subscription};

use super::settings_form::SettingsForm;
use super::{Confirmation, Done, seen_field, text_field};
use crate::html::widgets::name;
use crate::queue_facts::subscription_names;
use crate::settings::settings_of;
use crate::web::error::PageResult;
use crate::web::permissions::lacks_to_change;
use crate::web::request::PageRequest;

pub async fn ask_create(request: &PageRequest) -> PageResult<Confirmation> {
    let form =
        SettingsForm { request, settings: settings_of(false), current: Extended::default(), policies: None };
    let queue = Some(request.params.typed("new-name")).filter(|name| !name.is_empty());
    Ok(Confirmation {
        section: "queues",
        title: "Create a queue".to_owned(),
        content: html! { (text_field(request, "new-name", "Name", "", "")) (form.fields(None)) },
        command: form.add_all(request.command("queue create").argument(queue.unwrap_or("NAME"))),
        button: "Create".to_owned(),
        is_destructive: false,
        // The right depends on the name, which is not known yet.
        missing: None,
        back: request.link("queues"),
    })
}

pub async fn create(request: &PageRequest) -> PageResult<Done> {
    let queue = request.params.typed("new-name");
    let form =
        SettingsForm { request, settings: settings_of(false), current: Extended::default(), policies: None };
    request.admin.extended().create_queue(queue, "", form.read()?, Annotations::new()).await?;
    Ok(Done::new(html! { (name(queue)) " is ready." }, request.link_to("queue", queue)))
}

pub async fn ask_update(request: &PageRequest) -> PageResult<Confirmation> {
    let queue = request.name();
    let subscription = subscription_names(request).await?;
    let owner = subscription.map_or("", |(topic, _)| topic);
    let (info, missing) =
        tokio::join!(request.admin.extended().queue_info(queue), lacks_to_change(request, owner, queue));
    let info = info?;
    let form = form_of(request, &info.queue(), subscription.is_some());
    let command = match subscription {
        Some((topic, name)) => request.command("subscription update").argument(topic).argument(name),
        None => request.command("queue update").argument(queue),
    };
    Ok(Confirmation {
        section: "queues",
        title: format!("Change {queue}"),
        content: html! {
            (seen_field(request, "uid", info.queue.uid))
            (seen_field(request, "version", info.queue.version))
            (form.fields(request.params.get("first")))
        },
        command: form.add_changes(command),
        button: "Save".to_owned(),
        is_destructive: false,
        missing,
        back: request.link_to("queue", queue),
    })
}

pub async fn update(request: &PageRequest) -> PageResult<Done> {
    let queue = request.name();
    let version = Some(request.params.required_number("version")?);
    let admin = request.admin.only_uid(request.params.required_number("uid")?);
    let current = admin.extended().queue_info(queue).await?.queue();
    let subscription = subscription_names(request).await?;
    let wanted = form_of(request, &current, subscription.is_some()).read()?;
    if let Some((topic, name)) = subscription {
        let mut settings = find_subscription(request, topic, name).await?.settings();
        for setting in settings_of(true) {
            setting.set(&mut settings, setting.get(&wanted));
        }
        admin.extended().update_subscription(topic, name, settings, None, version).await?;
    } else {
        // An update that does not send their list back cannot remove the settings that a gateway has added.
        let has_added = current.annotations.contains_key(phalanx_levels::added_settings::ANNOTATION);
        let annotations = has_added.then(|| current.annotations.clone());
        admin.extended().update_queue(queue, wanted, annotations, version).await?;
    }
    Ok(Done::new(html! { "The settings of " (name(queue)) " are saved." }, request.link_to("queue", queue)))
}

fn form_of<'a>(request: &'a PageRequest, queue: &Extended<Queue>, is_subscription: bool) -> SettingsForm<'a> {
    let settings = settings_of(is_subscription);
    SettingsForm { request, settings, current: queue.settings(), policies: Some(queue.policies()) }
}

async fn find_subscription(
    request: &PageRequest,
    topic: &str,
    name: &str,
) -> Result<Extended<Subscription>, Error> {
    let all = request.admin.extended().list_subscriptions(topic).await?;
    let found = all.into_iter().find(|subscription| subscription.name == name);
    found.ok_or_else(|| Error::QueueNotFound { message: format!("no subscription {name:?}") })
}
