//! `phalanx export`: the definitions of one namespace or of all, as a file for `apply`.

mod namespace;
mod native;
mod secrets;

use std::collections::{BTreeMap, BTreeSet};

use phalanx_client::Client;
use phalanx_formats::escape::escape_line;
use phalanx_formats::format::listed;
use phalanx_gateway::objects::{Query, Section};

use crate::args::{CommonArgs, ExportArgs, OutputFormat};
use crate::command::connect;
use crate::command::queue::stats::with_upgrade_hint;
use crate::object_kinds::Kinds;
use crate::resources::ResourceFile;
use crate::terminal::output::{self, Failure, Outcome};
use namespace::NamespaceExport;
pub use native::trim;
pub use secrets::{unmask_native, unmask_objects};

/// A truncated TOML file is usually still valid, but lacks queues and settings. This line and [`LAST_LINE`]
/// make truncation detectable.
pub const FIRST_LINE: &str = "# Start of phalanx export.";
pub const LAST_LINE: &str = "# End of phalanx export.";
/// The note about namespaces that no call lists.
const UNLISTED: &str =
    "any other namespace that has only policies or schemas that no topic names: export it with --namespace";
const HEADER: &str =
    "# Definitions only. `phalanx access export` saves access rules, and `phalanx backup` messages too.\n";
/// Maximum number of names in one note. Further ones are only counted.
const NAMED_MAX: usize = 5;

/// Runs `phalanx export`.
pub async fn run(args: ExportArgs, common: &CommonArgs) -> Outcome {
    let client = connect(common).await?;
    if args.with_secrets {
        output::restrict_redirected_output();
    }
    let mut file = ResourceFile::default();
    let mut left_out = Vec::new();
    let mut gaps = Vec::new();
    if args.all_namespaces {
        for name in namespaces(&client, &mut gaps).await? {
            let export =
                Box::pin(NamespaceExport::read(&client.in_namespace(&name), args.with_secrets)).await?;
            let located = |text| format!("in namespace {name}: {text}");
            left_out.extend(export.left_out.into_iter().map(located));
            gaps.extend(export.gaps.into_iter().map(located));
            file.namespaces.extend(Some(export.file).filter(|file| !file.is_empty()));
        }
        left_out.push(UNLISTED.to_owned());
    } else {
        NamespaceExport { file, left_out, gaps } =
            Box::pin(NamespaceExport::read(&client, args.with_secrets)).await?;
        if common.namespace.is_none() {
            left_out.extend(other_namespaces(&client).await);
        }
    }
    if !gaps.is_empty() && !args.partial {
        let gaps = gaps.join("; ");
        return Err(Failure::new(format!("the export would lack {gaps} (--partial prints the rest)")));
    }
    let notes: Vec<_> =
        gaps.iter().chain(&left_out).map(|text| format!("left out: {}", escape_line(text))).collect();
    notes.iter().for_each(|note| output::note(note));
    if common.output == OutputFormat::Json {
        return output::print_json(&file);
    }
    let text = if args.all_namespaces {
        toml::to_string(&BTreeMap::from([("namespaces", &file.namespaces)]))
    } else {
        toml::to_string(&file)
    };
    let text = text.map_err(|error| Failure::new(format!("{error} (try --output json)")))?;
    // Only gaps become comments. With the other notes, the file would change with each temporary queue.
    let comments: String = notes[..gaps.len()].iter().map(|note| format!("# {note}\n")).collect();
    output::print_bytes(format!("{FIRST_LINE}\n{HEADER}{comments}{text}\n{LAST_LINE}\n").as_bytes(), false);
    Ok(())
}

/// Rejects a text that has the first line of an export, but not the last one.
pub fn check_complete(text: &str) -> Result<(), String> {
    let has = |mark: &str| text.trim_start_matches('\u{feff}').lines().any(|line| line.trim_end() == mark);
    if has(FIRST_LINE) && !has(LAST_LINE) {
        return Err(format!("this export is cut off (if that is intended, add the line {LAST_LINE:?})"));
    }
    Ok(())
}

async fn namespaces(client: &Client, gaps: &mut Vec<String>) -> Result<BTreeSet<String>, Failure> {
    let mut names = BTreeSet::from_iter(client.admin().list_namespaces().await.map_err(with_upgrade_hint)?);
    // Such objects can be in a namespace without any queue or topic.
    let kinds =
        Kinds::matching(|kind| kind.is_defined && matches!(kind.section, Section::Routing | Section::Other));
    let listing = kinds.list(client, &Query::new(""), usize::MAX).await;
    names.extend(listing.objects.into_iter().map(|object| object.id.namespace));
    gaps.extend(listing.gaps);
    if !names.contains(client.namespace()) && client.admin().policies().await.is_ok() {
        names.insert(client.namespace().to_owned());
    }
    Ok(names)
}

async fn other_namespaces(client: &Client) -> Option<String> {
    let mut names = namespaces(client, &mut Vec::new()).await.ok()?;
    names.remove(client.namespace());
    let names = some_of(names.into_iter().collect())?;
    Some(format!("other namespaces, which --all-namespaces exports: {names}"))
}

/// Such as `a, b and 7 more`; `None` if there are none.
pub fn some_of(mut names: Vec<String>) -> Option<String> {
    if let more @ 1.. = names.len().saturating_sub(NAMED_MAX) {
        names.truncate(NAMED_MAX);
        names.push(format!("{more} more"));
    }
    (!names.is_empty()).then(|| listed(names))
}
