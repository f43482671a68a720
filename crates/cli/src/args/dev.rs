//! Arguments of `phalanx dev`.

use std::net::{IpAddr, Ipv4Addr};
use std::path::PathBuf;

use clap::{Args, ValueEnum};

/// Number of digits in an AWS account id.
const ACCOUNT_DIGITS: usize = 12;

const CLUSTER: &str = "Cluster";
const NETWORK: &str = "Network";
const GATEWAYS: &str = "Gateways";
const SET_UP: &str = "Set-up before the cluster is ready";
const TEST_RUNNERS: &str = "For scripts and test runners";

/// Arguments of `dev`.
#[derive(Debug, Args)]
pub struct DevArgs {
    /// Number of nodes: 1 for tests, or 3 to try out failures [default: 3, or the number that --data was
    /// created with].
    #[arg(long, help_heading = CLUSTER, value_parser = parse_nodes)]
    pub nodes: Option<usize>,
    /// Keep the data in this directory for the next start [default: a temporary directory, removed on exit].
    #[arg(long, help_heading = CLUSTER, value_name = "DIR")]
    pub data: Option<PathBuf>,
    /// Client port of the first node; the other nodes use the ports after it. With 0, the nodes, gateways and
    /// console all take free ports [default: 7420, or free ports if that is taken].
    #[arg(long, help_heading = NETWORK, value_parser = clap::value_parser!(u16).range(0..=65_000))]
    pub port: Option<u16>,
    /// IP address to listen on, such as 0.0.0.0 in a container. There is no authentication and no TLS.
    #[arg(long, help_heading = NETWORK, alias = "ip", value_name = "IP")]
    #[arg(default_value = "127.0.0.1", value_parser = parse_ip)]
    pub listen: IpAddr,
    /// Host that clients are told to connect to, such as the name of the container [default: the address of
    /// --listen, or loopback if that is 0.0.0.0].
    #[arg(long, help_heading = NETWORK, value_name = "HOST", value_parser = parse_host)]
    pub advertise: Option<String>,
    /// Gateways to serve, comma-separated: all, none, or names such as sqs, amqp or kafka=19092. The start
    /// fails if the port of a named gateway is taken.
    #[arg(long, help_heading = GATEWAYS, alias = "gateway", value_name = "NAME[=PORT]")]
    #[arg(value_delimiter = ',', default_value = "all")]
    pub gateways: Vec<String>,
    /// Set a gateway's configuration key, such as gateway.kafka.partitions=3. May be repeated.
    #[arg(long, help_heading = GATEWAYS, value_name = "KEY=VALUE", value_parser = parse_setting)]
    pub set: Vec<(String, String)>,
    /// AWS region in the printed variables. ARNs have the region that each client uses [default: AWS_REGION,
    /// AWS_DEFAULT_REGION, or us-east-1].
    #[arg(long, help_heading = GATEWAYS)]
    pub region: Option<String>,
    /// AWS account in the URLs and ARNs of new queues and topics [default: the client's access key if that is
    /// 12 digits, or 000000000000].
    #[arg(long, help_heading = GATEWAYS, value_parser = parse_account)]
    pub account: Option<String>,
    /// Create the queues, topics and other objects that this file declares, as `phalanx apply` does. May be
    /// repeated.
    #[arg(long, help_heading = SET_UP, value_name = "FILE")]
    pub apply: Vec<PathBuf>,
    /// Import RabbitMQ's definitions.json, as `phalanx import rabbitmq` does.
    #[arg(long, help_heading = SET_UP, value_name = "FILE")]
    pub rabbitmq_definitions: Option<PathBuf>,
    /// Create the entities in a Config.json of the Azure Service Bus emulator.
    #[arg(long, help_heading = SET_UP, value_name = "FILE")]
    pub servicebus_config: Option<PathBuf>,
    /// Import an MQSC script of IBM MQ, as `phalanx import ibm-mq` does.
    #[arg(long, help_heading = SET_UP, value_name = "FILE")]
    pub mqsc: Option<PathBuf>,
    /// Start with the objects and settings of another system's developer image. --listen must be a loopback
    /// address.
    #[arg(long, help_heading = SET_UP, value_name = "NAME")]
    pub preset: Option<Preset>,
    /// Run this shell command after the files are applied, with the variables of --env set. The start fails
    /// if the command fails. May be repeated.
    #[arg(long, help_heading = SET_UP, value_name = "COMMAND")]
    pub init: Vec<String>,
    /// When the cluster is ready, print `export` lines with its addresses, and close standard output.
    /// `--output json` does the same with one line of JSON.
    #[arg(long, help_heading = TEST_RUNNERS)]
    pub env: bool,
    /// Stop when standard input closes, so that the cluster does not outlive the program that started it.
    #[arg(long, help_heading = TEST_RUNNERS)]
    pub until_stdin_closes: bool,
}

/// A developer image that `dev` can stand in for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Preset {
    /// QM1 with DEV.QUEUE.1 to 3, DEV.DEAD.LETTER.QUEUE and DEV.BASE.TOPIC.
    #[value(alias = "ibmmq")]
    IbmMq,
}

/// Formats an IP address as the host of a URL.
pub fn url_host(ip: IpAddr) -> String {
    if ip.is_ipv6() { format!("[{ip}]") } else { ip.to_string() }
}

fn parse_nodes(text: &str) -> Result<usize, &'static str> {
    text.parse().ok().filter(|nodes| matches!(nodes, 1 | 3)).ok_or("must be 1 or 3")
}

fn parse_ip(text: &str) -> Result<IpAddr, &'static str> {
    if text == "localhost" {
        return Ok(Ipv4Addr::LOCALHOST.into());
    }
    let ip = text.trim_matches(['[', ']']).parse();
    ip.map_err(|_| "must be an IP address such as 0.0.0.0; ports are set by --port and --gateways")
}

fn parse_host(text: &str) -> Result<String, &'static str> {
    let is_allowed = |letter: char| letter.is_ascii_alphanumeric() || "-_.".contains(letter);
    match text.trim_matches(['[', ']']).parse::<IpAddr>() {
        Ok(ip) if ip.is_unspecified() => Err("clients cannot connect to that address"),
        Ok(ip) => Ok(url_host(ip)),
        Err(_) if !text.is_empty() && text.chars().all(is_allowed) => Ok(text.to_owned()),
        Err(_) => Err("must be a host name or an IP address, without scheme and port"),
    }
}

fn parse_account(text: &str) -> Result<String, &'static str> {
    // The AWS console shows 1234-5678-9012.
    let digits = text.replace('-', "");
    let is_account = digits.len() == ACCOUNT_DIGITS && digits.bytes().all(|digit| digit.is_ascii_digit());
    is_account.then_some(digits).ok_or("must be 12 digits")
}

fn parse_setting(text: &str) -> Result<(String, String), &'static str> {
    let (key, value) = text.split_once('=').ok_or("must be like gateway.kafka.partitions=3")?;
    Ok((key.trim().to_owned(), value.trim().to_owned()))
}
