//! Finds the queues and aliases of a script whose names are other spellings of a Service Bus entity.
//!
//! The catalog would refuse them (ADR 0097). They stop the whole import, because the script's other objects
//! would otherwise be created without the backout queues and destinations that they name.

use futures::{StreamExt as _, TryStreamExt as _, stream};
use phalanx_client::{Client, Error as ClientError};
use phalanx_gateway::Features;
use phalanx_gateway_amqp10_kit::names::{ALIAS_KIND, Names, Node};

use super::{CONCURRENT_OBJECTS_MAX, StepError, if_found, refuse};
use crate::mqsc::{IfExists, Kind};
use crate::{Definitions, Problem};

pub(super) async fn find(
    definitions: &Definitions,
    client: &Client,
    features: &Features,
) -> Result<Vec<Problem>, ClientError> {
    let names = &Names::new(client.clone(), features.clone());
    let mut checks = Vec::new();
    for ((kind, name), object) in &definitions.objects {
        if !matches!(kind, Kind::Local | Kind::Alias) || object.if_exists == IfExists::Alter {
            continue;
        }
        checks.push(async move {
            let entity = match Box::pin(entity_of(client, names, name)).await {
                Ok(entity) => entity,
                Err(StepError::Unreachable(error)) => return Err(error),
                // The object's own step reports it.
                Err(StepError::Refused(_)) => None,
            };
            Ok(entity.map(|entity| Problem {
                line: object.line,
                message: format!(
                    "{}: the name is taken in another spelling: it belongs to the Service Bus entity \
                     {entity:?}, which ignores case (nothing was imported)",
                    kind.title(name)
                ),
            }))
        });
    }
    let problems: Vec<_> = stream::iter(checks).buffered(CONCURRENT_OBJECTS_MAX).try_collect().await?;
    Ok(problems.into_iter().flatten().collect())
}

/// `None` also for a name that exists already, as half of an older pair.
async fn entity_of(client: &Client, names: &Names, name: &str) -> Result<Option<String>, StepError> {
    if if_found(client.admin().kind_of(name).await)?.is_some() {
        return Ok(None);
    }
    let found = names.service_bus_entity(client.namespace(), name).await;
    let Some(Node::Queue(entity) | Node::NativeTopic(entity)) =
        found.map_err(|error| refuse(error.description))?
    else {
        return Ok(None);
    };
    Ok(client.records().get(ALIAS_KIND, name).await?.is_none().then_some(entity))
}
