//! `phalanx access export`: all users, roles and quotas, as a file for `access apply`.

use std::collections::BTreeMap;

use phalanx_client::Admin;

use super::access_file::EntryForm;
use crate::args::{CommonArgs, OutputFormat};
use crate::command::export::{FIRST_LINE, LAST_LINE, some_of};
use crate::terminal::output::{self, Failure, Outcome};

const HEADER: &str = "\
# For `phalanx access apply`. Passwords, access keys and the tags of RabbitMQ that give no permission need
# `phalanx backup`. The administrators of `access.administrators` are in the nodes' configuration.
";

pub(super) async fn run(admin: &Admin, common: &CommonArgs) -> Outcome {
    let all = admin.access_list().await?;
    let mut entries = BTreeMap::new();
    for access in &all {
        let form = EntryForm::of(access).map_err(|why| Failure::new(format!("{}: {why}", access.name)))?;
        entries.insert(&access.name, form);
    }
    let with_password = all.iter().filter(|access| access.has_password).map(|access| access.name.clone());
    if let Some(names) = some_of(with_password.collect()) {
        output::note(&format!("left out: the passwords of {names}, which only `phalanx backup` saves"));
    }
    if common.output == OutputFormat::Json {
        return output::print_json(&entries);
    }
    let text =
        toml::to_string(&entries).map_err(|error| Failure::new(format!("{error} (try --output json)")))?;
    output::print_bytes(format!("{FIRST_LINE}\n{HEADER}{text}\n{LAST_LINE}\n").as_bytes(), false);
    Ok(())
}
