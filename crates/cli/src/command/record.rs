//! `phalanx record`: small values that programs share through the cluster.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use phalanx_client::{Record, RecordChange, Records, limits};
use phalanx_formats::escape::escape_body;
use serde_json::{Map, Value, json};

use crate::args::{
    CommonArgs, OutputFormat, RecordCommand, RecordPutArgs, RecordSelectionArgs, RecordWatchArgs,
};
use crate::command::connect;
use crate::gateway_data::check_not_internal;
use crate::terminal::messages::print::text_or_base64;
use crate::terminal::output::{self, Failure, Outcome, show, table, thousands};

/// Runs `phalanx record ...`.
pub async fn run(command: RecordCommand, common: &CommonArgs) -> Outcome {
    match command {
        RecordCommand::Get { kind, key } => {
            let record = connect(common).await?.records().get(&kind, &key).await?;
            let none = || {
                Failure::new(format!("no record {key:?} of kind {kind:?} (`phalanx record list` shows all)"))
            };
            print_value(&record.ok_or_else(none)?, common.output)
        }
        RecordCommand::Put(args) => put(args, common).await,
        RecordCommand::Delete { kind, key, if_version, force } => {
            check_not_internal("the kind", &kind, force)?;
            connect(common).await?.with_guards(!force).records().delete(&kind, &key, if_version).await?;
            show(common.output, &json!({ "kind": kind, "deleted": key }), || {
                format!("record {key} of kind {kind} is deleted")
            })
        }
        RecordCommand::List(selection) => {
            list(&connect(common).await?.records(), selection, common.output).await
        }
        RecordCommand::Watch(args) => watch(&connect(common).await?.records(), args, common.output).await,
    }
}

async fn put(args: RecordPutArgs, common: &CommonArgs) -> Outcome {
    let value = match args.value {
        Some(value) => value.into_bytes(),
        None => read_value(args.file.as_deref())?,
    };
    let version = connect(common).await?.records().put(&args.kind, &args.key, value, args.if_version).await?;
    show(common.output, &json!({ "kind": args.kind, "key": args.key, "version": version }), || {
        format!("record {} of kind {} has version {version}", args.key, args.kind)
    })
}

/// Reads a value from a file or from standard input.
fn read_value(path: Option<&Path>) -> Result<Vec<u8>, Failure> {
    let name = path.map_or("standard input".to_owned(), |path| path.display().to_string());
    let failed = |error: io::Error| Failure::new(format!("{name}: {error}"));
    let from: Box<dyn Read> = match path {
        Some(path) => Box::new(File::open(path).map_err(failed)?),
        None => Box::new(io::stdin()),
    };
    let mut value = Vec::new();
    let most = limits::RECORD_VALUE_BYTES_MAX as u64;
    from.take(most + 1).read_to_end(&mut value).map_err(failed)?;
    if value.len() as u64 > most {
        return Err(Failure::new(format!(
            "{name} has more than {} bytes, the limit for a record",
            thousands(most)
        )));
    }
    Ok(value)
}

fn print_value(record: &Record, output: OutputFormat) -> Outcome {
    match output {
        OutputFormat::Raw => output::print_bytes(&record.value, true),
        OutputFormat::Table => output::print_bytes(escape_body(&record.value).as_bytes(), true),
        OutputFormat::Json => output::print_json(&json_of(record))?,
    }
    Ok(())
}

fn json_of(record: &Record) -> Map<String, Value> {
    let mut object = Map::new();
    object.insert("kind".to_owned(), json!(record.kind));
    object.insert("key".to_owned(), json!(record.key));
    object.insert("version".to_owned(), json!(record.version));
    text_or_base64(&mut object, "value", &record.value);
    object
}

async fn list(records: &Records, selection: RecordSelectionArgs, output: OutputFormat) -> Outcome {
    let RecordSelectionArgs { kind, prefix } = selection;
    let all = records.list(&kind.unwrap_or_default(), &prefix.unwrap_or_default()).await?;
    show(output, &all.iter().map(json_of).collect::<Vec<_>>(), || {
        if all.is_empty() {
            return "no records".to_owned();
        }
        let cells = |record: &Record| {
            let bytes = thousands(record.value.len() as u64);
            vec![record.kind.clone(), record.key.clone(), record.version.to_string(), bytes]
        };
        table(&["kind", "key", "version", "bytes"], all.iter().map(cells).collect())
    })
}

async fn watch(records: &Records, args: RecordWatchArgs, output: OutputFormat) -> Outcome {
    let RecordSelectionArgs { kind, prefix } = args.selection;
    let kind = kind.unwrap_or_default();
    let prefix = prefix.unwrap_or_default();
    let mut changes = records.watch_after(&kind, &prefix, args.after);
    let mut left = args.count.unwrap_or(u64::MAX);
    while left > 0 {
        let Some(change) = changes.next().await else { break };
        let change = change?;
        left -= u64::from(matches!(change, RecordChange::Put(_) | RecordChange::Deleted { .. }));
        if output == OutputFormat::Json {
            output::print_json(&change_json(&change))?;
        } else if let Some(line) = change_line(&change) {
            output::print_line(&line);
        }
    }
    Ok(())
}

/// A change as a human-readable line; `None` if there is nothing to print.
fn change_line(change: &RecordChange) -> Option<String> {
    match change {
        RecordChange::Put(Record { kind, key, value, version, .. }) => {
            Some(format!("#{version}  {kind}  {key}  {}", escape_body(value)))
        }
        RecordChange::Deleted { kind, key, version } => Some(format!("#{version}  {kind}  {key}  deleted")),
        RecordChange::Restarted => {
            output::note("phalanx: some deletions are not known any more; all records follow");
            None
        }
        _ => None,
    }
}

fn change_json(change: &RecordChange) -> Value {
    match change {
        RecordChange::Put(record) => {
            let mut object = json_of(record);
            object.insert("change".to_owned(), json!("put"));
            Value::Object(object)
        }
        RecordChange::Deleted { kind, key, version } => {
            json!({ "change": "deleted", "kind": kind, "key": key, "version": version })
        }
        RecordChange::CaughtUp { version } => json!({ "change": "caught-up", "version": version }),
        RecordChange::Restarted => json!({ "change": "restarted" }),
        _ => json!({ "change": "unknown" }),
    }
}
