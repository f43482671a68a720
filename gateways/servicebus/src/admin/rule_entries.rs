//! The calls on the rules of a subscription.

use http::StatusCode;
use phalanx_client::AccessAction;

use super::entities::read_allowed;
use super::route::Paging;
use super::{Call, Outcome, atom};
use crate::Error;
use crate::address::EntityPath;
use crate::entity::{Entity, admit_action};
use crate::rules::{self, Rule};
use crate::xml::Element;

pub(super) async fn list(call: &Call, path: &EntityPath) -> Outcome {
    let paging = Paging::parse(call.request.uri().query())?;
    let subscription = read_allowed(call, path, AccessAction::Observe).await?;
    let all = rules::list(&subscription)?;
    let page = all.iter().skip(paging.skip).take(paging.top);
    Ok(call.feed("Rules", paging, page.map(|rule| entry_of(call, &subscription, rule)).collect()))
}

pub(super) async fn get(call: &Call, path: &EntityPath, name: &str) -> Outcome {
    let subscription = read_allowed(call, path, AccessAction::Observe).await?;
    let rule = rules::list(&subscription)?.into_iter().find(|rule| rule.is_named(name));
    let rule = rule.ok_or_else(|| Error::not_found(&call.path))?;
    Ok(atom::entry_response(StatusCode::OK, &entry_of(call, &subscription, &rule)))
}

pub(super) async fn put(call: &Call, path: &EntityPath, name: &str) -> Outcome {
    let subscription = read_allowed(call, path, AccessAction::Manage).await?;
    call.scope.require(
        AccessAction::Manage,
        subscription.name_to_manage(&call.scope),
        "servicebus.PutRule",
    )?;
    let description = atom::content_of(call.request.body())?;
    if !description.name.eq_ignore_ascii_case("RuleDescription") {
        return Err(Error::argument(format!("A {:.64} cannot describe a rule.", description.name)));
    }
    let rule = Rule::from_xml(Some(name), &description)?;
    if rule.has_action() {
        admit_action(&call.scope, subscription.managed_name())?;
    }
    if call.is_update() {
        rules::update(&call.scope, path, &rule).await?;
    } else {
        rules::add(&call.scope, path, &rule).await?;
    }
    Ok(atom::entry_response(call.put_status(), &entry_of(call, &subscription, &rule)))
}

pub(super) async fn delete(call: &Call, path: &EntityPath, name: &str) -> Outcome {
    let subscription = read_allowed(call, path, AccessAction::Manage).await?;
    call.scope.require(
        AccessAction::Manage,
        subscription.name_to_manage(&call.scope),
        "servicebus.DeleteRule",
    )?;
    rules::remove(&call.scope, path, name).await?;
    Ok(atom::empty_response())
}

fn entry_of(call: &Call, subscription: &Entity, rule: &Rule) -> Element {
    let description = atom::description("RuleDescription").with_children(rule.to_xml().children);
    let path = format!("{}/Rules/{}", subscription.address, rule.name);
    call.entry(&path, &rule.name, subscription.updated, description)
}
