//! The files that are applied before the cluster is called ready.

use std::path::Path;

use phalanx_client::Client;
use phalanx_gateway_amqp091::import_dev_definitions;
use phalanx_gateway_ibmmq::Definitions;
use phalanx_gateway_servicebus::EmulatorConfig;

use crate::args::{CommonArgs, DevArgs, Preset};
use crate::command::{apply, import};
use crate::files;
use crate::resources::ResourceFile;
use crate::terminal::output::{Failure, Outcome, note};

/// Files that are read before anything starts, so that a mistake shows at once.
pub struct Setup<'a> {
    resources: Vec<(&'a Path, ResourceFile)>,
    rabbitmq_definitions: Option<(&'a Path, Vec<u8>)>,
    servicebus_config: Option<(&'a Path, EmulatorConfig)>,
    ibm_mq: Option<Definitions>,
    /// Overrides the namespaces of the resource files.
    namespace: Option<&'a String>,
}

impl<'a> Setup<'a> {
    /// Reads the files that the arguments name.
    pub fn read(args: &'a DevArgs, common: &'a CommonArgs) -> Result<Self, Failure> {
        let mut resources = Vec::new();
        for path in &args.apply {
            if args.until_stdin_closes && path.as_os_str() == "-" {
                return Err(Failure::usage("--apply - and --until-stdin-closes both need standard input"));
            }
            resources.push((path.as_path(), apply::read(path, common)?));
        }
        let rabbitmq_definitions = match args.rabbitmq_definitions.as_deref() {
            Some(path) => Some((path, files::read(Some(path), import::FILE_BYTES_MAX)?)),
            None => None,
        };
        let servicebus_config = match args.servicebus_config.as_deref() {
            Some(path) => {
                let document = files::read(Some(path), import::FILE_BYTES_MAX)?;
                Some((path, EmulatorConfig::parse(&document, &args.set).map_err(|why| failure(path, &why))?))
            }
            None => None,
        };
        let mut ibm_mq = (args.preset == Some(Preset::IbmMq)).then(Definitions::of_developer_image);
        if let Some(path) = &args.mqsc {
            ibm_mq = Some(import::read_mqsc(ibm_mq.unwrap_or_default(), Some(path))?);
        }
        Ok(Self {
            resources,
            rabbitmq_definitions,
            servicebus_config,
            ibm_mq,
            namespace: common.namespace.as_ref(),
        })
    }

    /// Creates what needs no running gateway, or fails.
    pub async fn apply_before_gateways(&mut self, client: &Client) -> Outcome {
        if let Some((path, document)) = self.rabbitmq_definitions.take() {
            let imported = import_rabbitmq(client, &document).await;
            imported.map_err(|why| failure(path, &why))?;
        }
        if let Some((path, config)) = self.servicebus_config.take() {
            config.load(client.clone()).await.map_err(|why| failure(path, &why))?;
        }
        if let Some(definitions) = self.ibm_mq.take() {
            let report = definitions.import(client, false).await.map_err(Failure::new)?;
            report.omissions().iter().for_each(|omission| note(omission));
            import::require_complete(report.failed.len()).map_err(Failure::new)?;
        }
        if !self.resources.iter().flat_map(|(_, file)| file.parts()).any(ResourceFile::has_objects) {
            self.apply_resources(client).await?;
        }
        Ok(())
    }

    /// Applies the files of `--apply` in their order, unless that was done before.
    pub async fn apply_resources(&mut self, client: &Client) -> Outcome {
        for (path, file) in self.resources.drain(..) {
            let applied = apply::apply_file(client, &file, self.namespace).await;
            applied.map_err(|failure| apply::file_error(path, &failure.message))?;
        }
        Ok(())
    }
}

fn failure(path: &Path, why: &str) -> Failure {
    Failure::new(format!("{}: {why}", path.display()))
}

async fn import_rabbitmq(client: &Client, document: &[u8]) -> Result<(), String> {
    let report = import_dev_definitions(client.clone(), document).await?;
    for problem in &report.warnings {
        note(&format!("incomplete: {problem}"));
    }
    for problem in &report.failed {
        note(&format!("not imported: {problem}"));
    }
    import::require_complete(report.failed.len())
}
