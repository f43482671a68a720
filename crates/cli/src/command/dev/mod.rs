//! `phalanx dev`: a cluster with all gateways on this machine, for people and for test suites.

mod announcement;
mod init;
mod layout;
mod nodes;
mod setup;

use std::time::Duration;

use phalanx_host::dev::{DevGateways, GatewayOptions, Selection};
use phalanx_host::node::StopRequests;
use phalanx_host::{Binder, Services};
use phalanx_local_cluster::DataDir;

use self::announcement::Announcement;
use self::layout::Layout;
use self::nodes::Nodes;
use self::setup::Setup;
use crate::args::{CommonArgs, DevArgs, OutputFormat, Preset};
use crate::terminal::output::{Failure, Outcome, note};

/// Wait for clients to leave, if their data is removed anyway. Tests often leave connections open.
const CLIENTS_WAIT_MAX: Duration = Duration::from_millis(50);
const REGION_KEY: &str = "gateway.sqs.region";
const ACCOUNTS_KEY: &str = "gateway.sqs.accounts";
/// What makes the gateway for AMQP 1.0 behave like a channel of IBM MQ.
const IBM_MQ_SETTINGS: [(&str, &str); 3] = [
    ("gateway.amqp10.default_node", "topic"),
    ("gateway.amqp10.auto_create", "false"),
    ("gateway.amqp10.takeover", "true"),
];

/// Runs `phalanx dev`.
pub async fn run(args: DevArgs, common: &CommonArgs) -> Outcome {
    if args.env && common.output == OutputFormat::Json {
        return Err(Failure::usage("choose --env or --output json: the JSON has the variables, too"));
    }
    if args.preset.is_some() && !args.listen.is_loopback() {
        return Err(Failure::usage("--preset accepts any password, so --listen must be a loopback address"));
    }
    let selection = Selection::parse(&args.gateways, args.port == Some(0))?;
    let mut setup = Setup::read(&args, common)?;
    // A handler for SIGHUP would defeat `nohup`. That signal kills, and `DataDir` copes with a kill.
    let mut stop = StopRequests::listen(args.until_stdin_closes)?;
    let data = DataDir::new(args.data.as_deref())?;
    // Only now, so that clients of other users can reach the certificate in a kept directory.
    crate::files::restrict_umask();
    let layout = Layout::choose(&args, &data)?;
    let binder = Binder::of_process()?;
    let mut gateways = DevGateways::open(&binder, gateway_options(&args, selection, &layout)).await?;
    let clients_admitted = gateways.hold_clients();
    let set_up_signals = gateways.set_up_signals();
    let mut announcement = Announcement::new(&data, &layout, &gateways);
    let mut nodes = Nodes::start(layout).await?;
    let services = Services::default();
    let serve = async {
        let connection = nodes.wait_ready().await?;
        setup.apply_before_gateways(&connection.client).await?;
        let console = connection.serve(&services, &binder, gateways, announcement.first_server()).await?;
        setup.apply_resources(&connection.client).await?;
        // Init commands are ordinary clients. Without any, the first health check must pass.
        let signal_set_up = || set_up_signals.iter().for_each(|signal| signal.cancel());
        if args.init.is_empty() {
            signal_set_up();
        }
        clients_admitted.cancel();
        nodes.admit_clients();
        init::run(&args.init, announcement.environment()).await?;
        signal_set_up();
        announcement.complete(&console, nodes.all());
        announcement.print(&args, common.output)?;
        Err(nodes.watch().await)
    };
    let outcome = tokio::select! {
        // Ctrl-C reaches the nodes, too, and their end is no failure then.
        biased;
        _ = stop.next() => {
            note("stopping ...");
            Ok(())
        }
        outcome = serve => outcome,
    };
    // First, since their open requests need the nodes.
    if args.data.is_some() {
        services.stop().await;
    } else {
        let _ = tokio::time::timeout(CLIENTS_WAIT_MAX, services.stop()).await;
    }
    outcome.and(nodes.stop().await)
}

fn gateway_options(args: &DevArgs, selection: Selection, layout: &Layout) -> GatewayOptions {
    let mut settings = args.set.clone();
    if args.preset == Some(Preset::IbmMq) && selection.has("amqp10") {
        let unset = IBM_MQ_SETTINGS.iter().filter(|(key, _)| args.set.iter().all(|(given, _)| given != key));
        settings.extend(unset.map(|&(key, value)| (key.to_owned(), value.to_owned())));
    }
    let inherits_region = selection.has("sqs") && settings.iter().all(|(key, _)| key != REGION_KEY);
    let region = args.region.clone().or_else(|| region_of_environment().filter(|_| inherits_region));
    settings.extend(region.map(|region| (REGION_KEY.to_owned(), region)));
    settings
        .extend(args.account.iter().map(|account| (ACCOUNTS_KEY.to_owned(), format!("{account}=default"))));
    GatewayOptions {
        selection,
        ip: args.listen,
        advertised_host: layout.advertised_host.clone(),
        prefers_customary_ports: !layout.has_free_ports,
        settings,
        data_dir: layout.options.dir.clone(),
    }
}

fn region_of_environment() -> Option<String> {
    let variables = ["AWS_REGION", "AWS_DEFAULT_REGION"];
    variables.iter().filter_map(|name| std::env::var(name).ok()).find(|region| !region.is_empty())
}
