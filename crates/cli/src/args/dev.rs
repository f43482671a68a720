//! Arguments of `phalanx dev`.

use std::net::{IpAddr, Ipv4Addr};
use std::path::PathBuf;

use clap::{Args, ValueEnum};

/// Number of digits in an AWS account id.
const ACCOUNT_DIGITS: usize = 12;

/// Arguments of `dev`.
#[derive(Debug, Args)]
pub struct DevArgs {
    /// Number of nodes: 1 for tests, or 3 to try out failures [default: 3, or as many as --data has].
    #[arg(long, value_parser = parse_nodes)]
    pub nodes: Option<usize>,
    /// Keep the data in this directory, so that it survives a restart. Default: a temporary directory that is
    /// removed on exit.
    #[arg(long, value_name = "DIR")]
    pub data: Option<PathBuf>,
    /// Client port of the first node; the other nodes use the following ports. 0 picks free ports for the
    /// nodes, gateways and console [default: 7420, or free ports if that is taken].
    #[arg(long, value_parser = clap::value_parser!(u16).range(0..=65_000), help_heading = "Network")]
    pub port: Option<u16>,
    /// IP address to listen on; use 0.0.0.0 in a container. There is no login and no TLS.
    #[arg(help_heading = "Network")]
    #[arg(long, alias = "ip", value_name = "IP", default_value = "127.0.0.1", value_parser = parse_ip)]
    pub listen: IpAddr,
    /// Host that clients are told to connect to, such as the name of a container [default: the address of
    /// --listen, or loopback for 0.0.0.0].
    #[arg(long, value_name = "HOST", value_parser = parse_host, help_heading = "Network")]
    pub advertise: Option<String>,
    /// Gateways to serve, comma-separated: all, none, or names such as sqs, amqp or kafka=19092. It is an
    /// error if the port of a gateway that you name is taken.
    #[arg(help_heading = "Gateways")]
    #[arg(long, alias = "gateway", value_name = "NAME[=PORT]", value_delimiter = ',', default_value = "all")]
    pub gateways: Vec<String>,
    /// Apply this file at startup, as `phalanx apply` does; may be repeated.
    #[arg(long, value_name = "FILE", help_heading = "Initial objects")]
    pub apply: Vec<PathBuf>,
    /// Import this RabbitMQ definitions file at startup, as `phalanx import rabbitmq` does.
    #[arg(long, value_name = "FILE", help_heading = "Initial objects")]
    pub rabbitmq_definitions: Option<PathBuf>,
    /// Create the entities in this Config.json of the Azure Service Bus emulator at startup.
    #[arg(long, value_name = "FILE", help_heading = "Initial objects")]
    pub servicebus_config: Option<PathBuf>,
    /// Import this MQSC file at startup, as `phalanx import ibm-mq` does.
    #[arg(long, value_name = "FILE", help_heading = "Initial objects")]
    pub mqsc: Option<PathBuf>,
    /// Start with the objects and settings of another system's developer image. Works only on loopback.
    #[arg(long, value_name = "NAME", help_heading = "Initial objects")]
    pub preset: Option<Preset>,
    /// AWS region to put in the printed variables. ARNs always contain the region that the client uses
    /// [default: AWS_REGION, AWS_DEFAULT_REGION, or us-east-1].
    #[arg(long, help_heading = "Gateways")]
    pub region: Option<String>,
    /// AWS account in the URLs and ARNs of new queues and topics [default: the client's access key if that is
    /// 12 digits, or 000000000000].
    #[arg(long, value_parser = parse_account, help_heading = "Gateways")]
    pub account: Option<String>,
    /// Set a configuration key of a gateway, such as gateway.kafka.partitions=3; may be repeated.
    #[arg(long, value_name = "KEY=VALUE", value_parser = parse_setting, help_heading = "Gateways")]
    pub set: Vec<(String, String)>,
    /// When ready, print `export` lines for clients and close standard output. `--output json` does the same
    /// with one line of JSON.
    #[arg(long, help_heading = "Scripting")]
    pub env: bool,
    /// Stop when standard input closes, so that the cluster does not outlive the program that started it.
    #[arg(long, help_heading = "Scripting")]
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
