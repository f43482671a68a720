//! `phalanx apply`: reconciles namespaces with a file of definitions.

mod added_settings;
mod footprints;
mod later_partitions;
mod memory;
mod namespace_plan;
mod native_steps;
mod object_steps;
mod references;
mod refusals;
mod rehearsal;
mod report;
mod spellings;
mod widened_filters;

use std::path::Path;

use indicatif::ProgressBar;
use phalanx_client::Client;
use phalanx_formats::document;
use phalanx_formats::escape::escape_line;
use phalanx_gateway::objects::Objects;

use crate::args::{ApplyArgs, CommonArgs};
use crate::command::connect;
use crate::command::export::check_complete;
use crate::command::queue::confirm;
use crate::files;
use crate::resources::{ResourceChange, ResourceFile, level_of_keys};
use crate::terminal::output::{self, Failure, Outcome, progress, show};
use crate::usage::showing_warnings;
use namespace_plan::NamespacePlan;
use phalanx_levels::Feature;

const DECLARES_NOTHING: &str =
    "it declares no queue and no topic, nor anything else, so --prune would delete all";

/// Runs `phalanx apply`.
pub async fn apply(args: ApplyArgs, common: &CommonArgs) -> Outcome {
    let file = read(&args.file, common)?;
    if args.prune && file.parts().iter().any(|part| part.is_empty() && !part.is_export) {
        return Err(file_error(&args.file, DECLARES_NOTHING));
    }
    let client = connect(common).await?;
    let in_file = |failure: Failure| file_error(&args.file, &failure.message);
    let mut plans = plan(&client, &file, common.namespace.as_ref(), args.prune).await.map_err(in_file)?;
    // The export of an empty namespace may be applied as long as it deletes nothing.
    if file.parts().iter().zip(&plans).any(|(part, plan)| part.is_empty() && plan.deletion_count() > 0) {
        return Err(file_error(&args.file, DECLARES_NOTHING));
    }
    refusals::predict(&mut plans).await?;
    if !args.dry_run {
        check_refusals(&plans).map_err(in_file)?;
        if let deletions @ 1.. = plans.iter().map(NamespacePlan::deletion_count).sum::<usize>()
            && !args.yes
        {
            output::note(&report::text(&plans));
            confirm(args.yes, &format!("Delete {deletions} of these with all their messages?"))?;
        }
        run(&client, &plans).await?;
    }
    show(common.output, &report::json(&plans, &file, args.dry_run), || {
        let rest = if args.dry_run { "\nnothing was changed (--dry-run)" } else { "" };
        format!("{}{rest}", report::text(&plans))
    })?;
    check_refusals(&plans).map_err(in_file)
}

/// Creates and updates what a file declares. Deletes nothing, and prints no result.
pub async fn apply_file(client: &Client, file: &ResourceFile, namespace: Option<&String>) -> Outcome {
    let mut plans = plan(client, file, namespace, false).await?;
    refusals::predict(&mut plans).await?;
    check_refusals(&plans)?;
    run(client, &plans).await
}

/// Reads a file of resources; `-` is standard input.
pub fn read(path: &Path, common: &CommonArgs) -> Result<ResourceFile, Failure> {
    let text = files::read_text(Some(path).filter(|path| path.as_os_str() != "-"))?;
    check_complete(&text).map_err(|why| file_error(path, &why))?;
    let mut file: ResourceFile =
        showing_warnings(|| document::read(&text)).map_err(|why| file_error(path, &why))?;
    if common.namespace.is_some() && !file.namespaces.is_empty() {
        return Err(Failure::usage("the file has a list of namespaces, so --namespace cannot be given"));
    }
    // Parse the file again, untyped: the types above have dropped the keys that turn a setting off.
    let mut level = document::read::<serde_json::Value>(&text).map_or(1, |keys| level_of_keys(&keys));
    if document::Format::of(&text) == Some(document::Format::Yaml) {
        // No earlier release could read YAML.
        level = level.max(Feature::FileSections.level());
    }
    file.is_level_inferred = file.known_level.is_none();
    file.known_level = file.known_level.max(Some(level));
    for part in &mut file.namespaces {
        part.is_level_inferred = file.is_level_inferred && part.known_level.is_none();
        part.known_level = part.known_level.max(file.known_level);
    }
    Ok(file)
}

/// A failure that names the file.
pub fn file_error(path: &Path, why: &str) -> Failure {
    let name = if path.as_os_str() == "-" { "standard input".to_owned() } else { path.display().to_string() };
    Failure::new(format!("{name}: {why}"))
}

async fn plan(
    client: &Client,
    file: &ResourceFile,
    namespace: Option<&String>,
    prune: bool,
) -> Result<Vec<NamespacePlan>, Failure> {
    let mut plans = Vec::new();
    for part in file.parts() {
        let namespace = namespace.or(part.namespace.as_ref());
        let client = namespace.map_or_else(|| client.clone(), |name| client.in_namespace(name));
        let extended = Box::pin(later_partitions::extended(&client, part)).await?;
        let part = extended.as_ref().unwrap_or(part);
        let mut plan = Box::pin(NamespacePlan::of(client, part, prune)).await?;
        later_partitions::prune_copies(part, &plan.existing, &mut plan.native.steps);
        plans.push(plan);
    }
    Ok(plans)
}

fn check_refusals(plans: &[NamespacePlan]) -> Outcome {
    let refusals: Vec<_> = plans.iter().flat_map(|plan| &plan.refusals).collect();
    match refusals[..] {
        [] => Ok(()),
        [only] => Err(Failure::new(format!("{only} (nothing was changed)"))),
        _ => {
            refusals.iter().for_each(|refusal| output::note(&format!("refused: {}", escape_line(refusal))));
            Err(Failure::new(format!("{} steps are refused (nothing was changed)", refusals.len())))
        }
    }
}

async fn run(client: &Client, plans: &[NamespacePlan]) -> Outcome {
    // Settings are remembered first and forgotten last, because a run can fail halfway.
    let mut remembered = Vec::new();
    for plan in plans {
        if let Some(declared) = &plan.declared_settings
            && memory::change(&plan.client, |applied| applied.add(declared)).await
        {
            remembered.push((&plan.client, declared));
        }
    }
    run_steps(client, plans).await?;
    for (client, declared) in remembered {
        memory::change(client, |applied| applied.replace(declared)).await;
    }
    Ok(())
}

async fn run_steps(client: &Client, plans: &[NamespacePlan]) -> Outcome {
    let count: usize = plans.iter().map(|plan| plan.native.steps.len() + plan.objects.len()).sum();
    let bar = progress::bar(Some(count as u64), "done");
    let outcome = Box::pin(run_stages(&Objects::new(client.clone()), plans, &bar)).await;
    let done = bar.position();
    let steps = bar.length().unwrap_or_default();
    bar.finish_and_clear();
    outcome.map_err(|Failure { message, exit_code, .. }| {
        let message = format!("{message} ({done} of {steps} steps were done; apply again to continue)");
        Failure { exit_code, ..Failure::new(message) }
    })
}

/// Runs the steps in stages, because native resources and gateway objects refer to each other, also across
/// namespaces. Nothing is pruned until everything that is declared exists.
async fn run_stages(objects: &Objects, plans: &[NamespacePlan], bar: &ProgressBar) -> Outcome {
    let stages: Vec<_> = plans.iter().map(|plan| (plan.client.admin(), plan.stages())).collect();
    let mut waiting = Vec::new();
    for is_postponed in [false, true] {
        if is_postponed {
            if plans.iter().all(|plan| plan.postponed.is_empty()) {
                break;
            }
            waiting = object_steps::run_possible(objects, waiting, bar).await?;
        }
        let due = |plan: &NamespacePlan, steps: &[ResourceChange]| -> Vec<_> {
            steps.iter().filter(|step| plan.postpones(step) == is_postponed).cloned().collect()
        };
        for (plan, (admin, steps)) in plans.iter().zip(&stages) {
            native_steps::run(admin, &due(plan, &steps.early), bar).await?;
        }
        let changes = plans.iter().flat_map(|plan| {
            plan.objects
                .iter()
                .filter(|step| !step.is_deletion() && plan.postpones_object(step) == is_postponed)
        });
        waiting = object_steps::run_possible(objects, changes.chain(waiting).collect(), bar).await?;
        for (plan, (admin, steps)) in plans.iter().zip(&stages) {
            if let Err(failure) = native_steps::run(admin, &due(plan, &steps.late), bar).await {
                // An object that could not be created is the likelier cause, so report that first.
                object_steps::run_all(objects, std::mem::take(&mut waiting), bar).await?;
                return Err(failure);
            }
        }
    }
    let removals = plans.iter().flat_map(|plan| &plan.objects).filter(|step| step.is_deletion()).collect();
    object_steps::run_all(objects, waiting, bar).await?;
    object_steps::run_all(objects, removals, bar).await?;
    for (admin, steps) in &stages {
        native_steps::run(admin, &steps.pruned, bar).await?;
    }
    Ok(())
}
