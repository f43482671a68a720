//! `phalanx import`: imports the definitions of RabbitMQ or IBM MQ.

use std::path::Path;

use phalanx_gateway_amqp091::import_definitions;
use phalanx_gateway_ibmmq::Definitions;

use crate::args::{CommonArgs, ImportCommand};
use crate::command::connect;
use crate::files;
use crate::terminal::output::{Failure, Outcome, note, show, thousands};

/// Maximum file size, in bytes: enough for as many queues and bindings as a cluster may have.
pub const FILE_BYTES_MAX: u64 = 128 << 20;

/// Runs `phalanx import ...`.
pub async fn run(command: ImportCommand, common: &CommonArgs) -> Outcome {
    let failed_count = match command {
        ImportCommand::Rabbitmq { file, vhost, link_queues } => {
            rabbitmq(file.as_deref(), vhost.as_deref(), link_queues, common).await?
        }
        ImportCommand::IbmMq { file, dry_run } => ibm_mq(file.as_deref(), dry_run, common).await?,
    };
    require_complete(failed_count).map_err(Failure::new)
}

/// Fails the import if any item has failed.
pub fn require_complete(failed_count: usize) -> Result<(), String> {
    match failed_count {
        0 => Ok(()),
        count => Err(format!("{count} of the items could not be imported")),
    }
}

/// Adds the MQSC of a file, or of standard input.
pub fn read_mqsc(definitions: Definitions, file: Option<&Path>) -> Result<Definitions, Failure> {
    let name = file.unwrap_or(Path::new("standard input")).display();
    definitions
        .read(&files::read(file, FILE_BYTES_MAX)?)
        .map_err(|why| Failure::new(format!("{name}: {why}")))
}

async fn ibm_mq(file: Option<&Path>, is_dry_run: bool, common: &CommonArgs) -> Result<usize, Failure> {
    let definitions = read_mqsc(Definitions::default(), file.filter(|path| path.as_os_str() != "-"))?;
    let client = connect(common).await?;
    let report = definitions.import(&client, is_dry_run).await.map_err(Failure::new)?;
    show(common.output, &report, || {
        let mood = if is_dry_run { "would be " } else { "" };
        let created = report.created.iter().map(|object| format!("{mood}created: {object}"));
        let changed = report.changed.iter().map(|object| format!("{mood}changed: {object}"));
        let unchanged = format!("unchanged: {}", thousands(report.unchanged.len() as u64));
        created.chain(changed).chain([unchanged]).chain(report.omissions()).collect::<Vec<_>>().join("\n")
    })?;
    note(
        "note: unlike IBM MQ, a node creates the missing queues that JMS and AMQP 1.0 clients name, unless \
         gateway.amqp10.auto_create is false",
    );
    Ok(report.failed.len())
}

async fn rabbitmq(
    file: Option<&Path>,
    vhost: Option<&str>,
    claims_link_queues: bool,
    common: &CommonArgs,
) -> Result<usize, Failure> {
    if common.namespace.is_some() {
        return Err(Failure::usage("each virtual host is a namespace: use --vhost, not --namespace"));
    }
    let document = files::read(file, FILE_BYTES_MAX)?;
    let client = connect(common).await?;
    let report = import_definitions(client.clone(), &document, vhost).await.map_err(Failure::new)?;
    show(common.output, &report, || {
        let counts =
            report.imported.iter().map(|(section, count)| format!("{section}: {}", thousands(*count as u64)));
        let warnings = report.warnings.iter().map(|problem| format!("incomplete: {problem}"));
        let failed = report.failed.iter().map(|problem| format!("not imported: {problem}"));
        counts.chain(warnings).chain(failed).collect::<Vec<_>>().join("\n")
    })?;
    if claims_link_queues {
        report.claim_link_queues(&client).await.map_err(Failure::new)?;
    }
    Ok(report.failed.len())
}
