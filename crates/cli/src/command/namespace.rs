//! `phalanx namespace list`.

use crate::args::{CommonArgs, NamespaceCommand};
use crate::command::connect;
use crate::command::queue::stats::with_upgrade_hint;
use crate::terminal::output::{Outcome, show, table};

/// Runs `phalanx namespace ...`.
pub async fn run(command: NamespaceCommand, common: &CommonArgs) -> Outcome {
    let NamespaceCommand::List = command;
    let names = connect(common).await?.admin().list_namespaces().await.map_err(with_upgrade_hint)?;
    let json: Vec<_> = names.iter().map(|name| serde_json::json!({ "name": name })).collect();
    show(common.output, &json, || {
        table(&["namespace"], names.iter().map(|name| vec![name.clone()]).collect())
    })
}
