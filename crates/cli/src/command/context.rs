//! `phalanx context`: clusters saved under names.

use std::path::PathBuf;

use serde::Serialize;

use crate::args::{CommonArgs, ContextCommand};
use crate::context::{Context, Contexts, Login, TlsFiles};
use crate::terminal::output::{Failure, Outcome, show, table};

#[derive(Serialize)]
struct ListJson<'a> {
    file: String,
    current: Option<&'a str>,
    contexts: Vec<ContextJson<'a>>,
}

#[derive(Serialize)]
struct ContextJson<'a> {
    name: &'a str,
    servers: &'a [String],
    namespace: Option<&'a str>,
    timeout: Option<u64>,
    tls: &'a TlsFiles,
    user: Option<&'a str>,
}

/// Runs `phalanx context ...`.
pub fn run(command: ContextCommand, common: &CommonArgs) -> Outcome {
    let mut contexts = Contexts::load()?;
    let changed = match command {
        ContextCommand::List => return list(&contexts, common),
        ContextCommand::Add { name } => {
            let servers = common.servers.clone().ok_or_else(|| {
                Failure::usage(format!(
                    "--servers is required: phalanx context add {name} --servers HOST:PORT"
                ))
            })?;
            // Paths must be absolute, because a context is used from any directory.
            let make_absolute = |path: &Option<PathBuf>| path.as_ref().map(std::path::absolute).transpose();
            let tls = TlsFiles {
                ca: make_absolute(&common.ca)?,
                certificate: make_absolute(&common.certificate)?,
                key: make_absolute(&common.key)?,
            };
            let login = Login {
                user: common.user.clone(),
                password_file: make_absolute(&common.password_file)?,
                token_file: make_absolute(&common.token_file)?,
            };
            let namespace = common.namespace.clone();
            let timeout = common.timeout;
            let context = Context { servers, namespace, timeout, tls, login };
            contexts.contexts.insert(name.clone(), context);
            format!("context {name} is saved; `phalanx context use {name}` selects it")
        }
        ContextCommand::Use { name } => {
            contexts.get(&name)?;
            contexts.current = Some(name.clone());
            format!("context {name} is in use")
        }
        ContextCommand::Clear => {
            contexts.current = None;
            "no context is in use".to_owned()
        }
        ContextCommand::Remove { name } => {
            contexts.get(&name)?;
            crate::saved_login::forget(&name)?;
            contexts.contexts.remove(&name);
            contexts.current.take_if(|current| *current == name);
            format!("context {name} is deleted")
        }
    };
    contexts.save()?;
    show(common.output, &json(&contexts)?, || changed)
}

fn json(contexts: &Contexts) -> Result<ListJson<'_>, Failure> {
    let rows = contexts.contexts.iter().map(|(name, context)| ContextJson {
        name,
        servers: &context.servers,
        namespace: context.namespace.as_deref(),
        timeout: context.timeout,
        tls: &context.tls,
        user: context.login.user.as_deref(),
    });
    let file = Contexts::path()?.display().to_string();
    Ok(ListJson { file, current: contexts.current.as_deref(), contexts: rows.collect() })
}

fn list(contexts: &Contexts, common: &CommonArgs) -> Outcome {
    show(common.output, &json(contexts)?, || {
        if contexts.contexts.is_empty() {
            return "no contexts; `phalanx context add NAME --servers HOST:PORT` makes one".to_owned();
        }
        let rows = contexts.contexts.iter().map(|(name, context)| {
            let mark = if contexts.current.as_ref() == Some(name) { "*" } else { "" };
            let namespace = context.namespace.clone().unwrap_or_default();
            vec![mark.to_owned(), name.clone(), context.servers.join(" "), namespace]
        });
        table(&["", "context", "servers", "namespace"], rows.collect())
    })
}
