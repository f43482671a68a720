//! The `phalanx` binary: server, development cluster, administration, messaging and benchmarks.
//!
//! Results go to standard output, everything else to standard error. Exit status: 0 success, 1 failure, 2
//! usage error, 3 outcome unknown. `check` uses the exit statuses of monitoring plugins instead.
#![deny(clippy::print_stderr)]

mod absence;
mod annotations;
mod args;
mod command;
mod context;
mod files;
mod gateway_data;
mod object_kinds;
mod resources;
mod saved_login;
mod settings;
mod terminal;
mod usage;

use std::process::ExitCode;

use clap::CommandFactory as _;

use crate::args::{Cli, ClusterCommand, Command};
use crate::terminal::output::{self, EXIT_FAILED, Failure, Outcome};

/// Each message costs a node about a dozen allocations, and another thread frees many of them
/// (docs/adr/0022).
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// The version, with a suffix that identifies the build; see `build.rs`.
const VERSION: &str = env!("PHALANX_VERSION");
/// tokio reads its number of worker threads from this variable.
const WORKERS_VARIABLE: &str = "TOKIO_WORKER_THREADS";
/// Each worker costs memory, and a test suite may start a `dev` for each core.
const DEV_WORKERS_MAX: usize = 2;

fn main() -> ExitCode {
    let cli = match usage::showing_warnings(usage::parse_command_line) {
        Ok(cli) => cli,
        Err(error) => return usage::report(&error),
    };
    let runtime = match runtime(&cli.command).enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => return report(&Failure::new(format!("cannot start: {error}"))),
    };
    let common = cli.common.clone();
    let explain = |failure| runtime.block_on(command::topic::partitioned::explain(failure, &common));
    let outcome = runtime.block_on(run(cli)).map_err(explain);
    saved_login::finish_refresh();
    // A read of standard input may block forever. The process does not wait for it.
    runtime.shutdown_background();
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => report(&failure),
    }
}

/// Leaves one core of a node to the threads that write its log and its checkpoints. On a small machine,
/// waking two workers for every step of a message costs more than they gain (docs/adr/0022).
/// `TOKIO_WORKER_THREADS` overrides this.
fn runtime(command: &Command) -> tokio::runtime::Builder {
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    let workers_max = match command {
        Command::Server(_) => usize::MAX,
        Command::Dev(_) => DEV_WORKERS_MAX,
        _ => return builder,
    };
    if std::env::var_os(WORKERS_VARIABLE).is_none() {
        let cores = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
        builder.worker_threads(cores.saturating_sub(1).clamp(1, workers_max));
    }
    builder
}

fn report(failure: &Failure) -> ExitCode {
    if !failure.message.is_empty() {
        output::note(&format!("phalanx: {}", failure.message.replace('\n', " ")));
    }
    ExitCode::from(failure.exit_code.max(EXIT_FAILED))
}

async fn run(cli: Cli) -> Outcome {
    let common = cli.common;
    match cli.command {
        Command::Demo(args) => command::demo::run(args, &common).await,
        Command::Dev(args) => command::dev::run(args, &common).await,
        Command::Server(args) => command::server::run(args).await,
        Command::Queue(queue) => command::queue::run(queue, &common).await,
        Command::Topic(topic) => command::topic::topic(topic, &common).await,
        Command::Subscription(subscription) => command::topic::subscription(subscription, &common).await,
        Command::Binding(binding) => command::topic::binding::run(binding, &common).await,
        Command::Policy(policy) => command::queue::policy::run(policy, &common).await,
        Command::Schedule(schedule) => command::queue::schedule::run(schedule, &common).await,
        Command::Record(record) => command::record::run(record, &common).await,
        Command::Namespace(namespace) => command::namespace::run(namespace, &common).await,
        Command::Group(group) => command::object::group(group, &common).await,
        Command::Exchange(exchange) => command::object::exchange(exchange, &common).await,
        Command::Connection(verb) => command::object::connection("connection", verb, &common).await,
        Command::Channel(verb) => command::object::connection("channel", verb, &common).await,
        Command::Session(verb) => command::object::view("session", verb, &common).await,
        Command::Object(object) => command::object::run(object, &common).await,
        Command::Books(args) => command::books::run(args, &common).await,
        Command::Find(args) => command::object::find::run(args, &common).await,
        Command::Send(args) => command::send::run(args, &common).await,
        Command::Receive(args) => command::receive::run(args, &common).await,
        Command::Consume(args) => command::consume::run(args, &common).await,
        Command::Subscribe(args) => command::topic::subscribe::run(args, &common).await,
        Command::Request(args) => command::request::request(args, &common).await,
        Command::Reply(args) => command::request::reply(args, &common).await,
        Command::Apply(args) => command::apply::apply(args, &common).await,
        Command::Export(args) => command::export::run(args, &common).await,
        Command::Import(import) => command::import::run(import, &common).await,
        Command::Migrate { words } => command::migrate::run(&words),
        Command::Backup(backup) => command::cluster::backup::run(backup, &common).await,
        Command::Cluster(cluster) => command::cluster::run(cluster, &common).await,
        Command::Status(args) => command::cluster::run(ClusterCommand::Status(args), &common).await,
        Command::Access(access) => command::cluster::access::run(access, &common).await,
        Command::Audit(args) => command::cluster::audit::run(args, &common).await,
        Command::Cert(args) => command::server::cert::run(args, &common),
        Command::Check(args) => command::cluster::check::run(args, &common).await,
        Command::Top(args) => command::top::run(args, &common).await,
        Command::Console(args) => command::console::run(args, &common).await,
        Command::Bench(args) => command::bench::run(args, &common).await,
        Command::Context(context) => command::context::run(context, &common),
        Command::Login(args) => command::login::login(args, &common).await,
        Command::Logout => command::login::logout(&common).await,
        Command::Completions { shell } => {
            let mut script = Vec::new();
            clap_complete::generate(shell, &mut Cli::command(), "phalanx", &mut script);
            output::print_bytes(&script, false);
            Ok(())
        }
        Command::Version => {
            let json = serde_json::json!({ "version": VERSION });
            output::show(common.output, &json, || format!("phalanx {VERSION}"))
        }
        Command::Man { dir } => command::man::run(&dir, &common),
    }
}
