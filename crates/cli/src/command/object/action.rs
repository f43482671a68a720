//! Runs an action on an object: shows a preview, asks for confirmation, and then does exactly what was shown.

use phalanx_client::Client;
use phalanx_gateway::objects::{self, Action, Inputs, ObjectId, Objects};

use super::{json, text};
use crate::args::{CommonArgs, ObjectChangeArgs};
use crate::command::connect;
use crate::command::queue::confirm;
use crate::object_kinds::{Kinds, change_failure, failure, title};
use crate::terminal::output::{Failure, Outcome, note, show};

pub(super) const DELETE: &str = "delete";

pub(super) async fn run(
    kind: &str,
    args: ObjectChangeArgs,
    name: &str,
    inputs: Inputs,
    common: &CommonArgs,
) -> Outcome {
    let kinds = Kinds::parse(kind, args.object.protocol.as_deref())?;
    let client = connect(common).await?;
    let detail = kinds.describe(&client, &args.object.name).await.map_err(failure)?;
    let id = &detail.object.id;
    // An action that is not offered is sent anyway, so that the gateway explains why.
    let action = detail.actions.iter().find(|action| action.name == name);
    action.map_or(Ok(()), |action| check_inputs(action, &inputs))?;
    let is_change = action.is_none_or(|action| action.is_change);
    let is_preview = args.dry_run || !is_change;
    let objects = Objects::new(client);
    let outcome = if is_preview {
        objects.act(id, name, &inputs, true).await.map_err(failure)?
    } else {
        change(&objects, id, name, &inputs, args.yes).await?
    };
    show(common.output, &json::outcome(&outcome, is_preview), || {
        let rest = if is_change && is_preview { "\nnothing was changed (--dry-run)" } else { "" };
        format!("{}{rest}", text::outcome(&outcome))
    })
}

/// Deletes an object, after a confirmation unless `yes`.
pub async fn delete(client: &Client, id: &ObjectId, yes: bool) -> Outcome {
    change(&Objects::new(client.clone()), id, DELETE, &Inputs::new(), yes).await.map(drop)
}

async fn change(
    objects: &Objects,
    id: &ObjectId,
    action: &str,
    inputs: &Inputs,
    yes: bool,
) -> Result<objects::Outcome, Failure> {
    let preview = objects.act(id, action, inputs, true).await.map_err(failure)?;
    if !yes {
        note(&text::outcome(&preview));
    }
    confirm(yes, &format!("Continue, and {action} {} in namespace {}?", title(id), id.namespace))?;
    let confirmed = if preview.confirmed_inputs.is_empty() { inputs } else { &preview.confirmed_inputs };
    objects.act(id, action, confirmed, false).await.map_err(change_failure)
}

/// Rejects unknown inputs. A misspelt key could widen a change, for example from one partition to all.
fn check_inputs(action: &Action, inputs: &Inputs) -> Outcome {
    match inputs.keys().find(|key| action.inputs.iter().all(|input| input.key != **key)) {
        Some(key) => Err(Failure::usage(format!("there is no input {key:?}: {}", text::usage(action)))),
        None => Ok(()),
    }
}
