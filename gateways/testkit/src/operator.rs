//! A test operator who inspects the objects of a gateway, in the namespace `default`.

use std::sync::Arc;

use phalanx_client::AccessAction;
use phalanx_gateway::objects::{Change, Definition, Detail, Export, Inputs, ObjectError, ObjectId, Query};
use phalanx_gateway::{AccessKey, Caller, Directory, ObjectSource, Resource};
use serde_json::Value;

use crate::GatewayHandle;

const NAMESPACE: &str = "default";

/// Rules under which callers with a name may only observe what has `public` in its name. Others may do all.
pub struct ObserverRules;

/// Asks the gateway's source directly.
pub struct Operator {
    source: Arc<dyn ObjectSource>,
    protocol: &'static str,
    caller: Caller,
}

impl Directory for ObserverRules {
    fn access_key(&self, _: &str) -> Option<AccessKey> {
        None
    }

    fn is_proof_required(&self) -> bool {
        false
    }

    fn allows(&self, _: &str, action: AccessAction, resource: Resource<'_>, _: Option<&'static str>) -> bool {
        let is_public = match resource {
            Resource::Name { name, .. } => name.contains("public"),
            Resource::Namespace(_) => true,
            Resource::Cluster => false,
        };
        action == AccessAction::Observe && is_public
    }
}

impl Operator {
    /// Returns an operator without a name.
    #[must_use]
    pub fn of(gateway: &GatewayHandle) -> Self {
        let protocol = gateway.protocol.expect("the handle knows its protocol").name;
        Self { source: gateway.source(), protocol, caller: Caller::default() }
    }

    /// One whom [`ObserverRules`] restrict.
    #[must_use]
    pub fn observer(gateway: &GatewayHandle) -> Self {
        Self { caller: Caller::proven("user:ann", None), ..Self::of(gateway) }
    }

    /// Names an object.
    #[must_use]
    pub fn id(&self, kind: &str, name: &str) -> ObjectId {
        ObjectId::new(self.protocol, kind, NAMESPACE, name)
    }

    /// The names on the query's page.
    pub async fn names(&self, query: Query) -> Vec<String> {
        let page = self.source.list(&self.caller, &query).await.expect("objects can be listed");
        page.objects.into_iter().map(|object| object.id.name).collect()
    }

    /// The page of an object.
    pub async fn describe(&self, kind: &str, name: &str) -> Result<Detail, ObjectError> {
        self.source.describe(&self.caller, &self.id(kind, name)).await
    }

    /// Runs an action without inputs. Its preview must foresee whether that works.
    pub async fn run(&self, kind: &str, name: &str, action: &str) -> Result<(), ObjectError> {
        let id = self.id(kind, name);
        let inputs = Inputs::new();
        let foreseen = self.source.act(&self.caller, &id, action, &inputs, true).await.map(drop);
        assert_eq!(self.source.act(&self.caller, &id, action, &inputs, false).await.map(drop), foreseen);
        foreseen
    }

    /// Applies a spec. The dry run must predict the result, and applying it again must change nothing.
    pub async fn apply(&self, kind: &str, name: &str, spec: Value) -> Result<Change, ObjectError> {
        let definition = Definition::new(kind, name, spec.as_object().expect("a spec is a table").clone());
        let apply = |is_dry_run| self.source.apply(&self.caller, NAMESPACE, &definition, is_dry_run);
        let foreseen = apply(true).await;
        assert_eq!(apply(false).await, foreseen, "{name}: {spec}");
        assert!(foreseen.is_err() || apply(false).await == Ok(Change::Unchanged), "{name}: {spec}");
        foreseen
    }

    /// All definitions.
    pub async fn export(&self) -> Export {
        self.source.export(&self.caller, NAMESPACE).await.expect("objects can be exported")
    }

    /// Applies its export to an empty cluster, whose export must then be the same.
    pub async fn copy_to(&self, other: &Self) -> Export {
        let export = self.export().await;
        for Definition { kind, name, spec, .. } in &export.definitions {
            assert_eq!(self.apply(kind, name, spec.clone().into()).await, Ok(Change::Unchanged), "{name}");
            assert_eq!(other.apply(kind, name, spec.clone().into()).await, Ok(Change::Created), "{name}");
        }
        // Native names may have a random part.
        let file =
            |export: Export| Vec::from_iter(export.definitions.into_iter().map(|one| (one.name, one.spec)));
        assert_eq!(file(other.export().await), file(export.clone()));
        export
    }
}
