//! Arguments of `phalanx access ...`.

use std::path::PathBuf;

use clap::{Args, Subcommand, ValueEnum};
use phalanx_formats::parse::{bytes, bytes_per_second};

/// Actions that a rule allows or denies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum ActionArg {
    /// Send to queues and publish to topics.
    Send,
    /// Receive and settle messages.
    Receive,
    /// Read messages without consuming them.
    Browse,
    /// Create, change, purge and delete queues and topics.
    Manage,
    /// View settings and message counts.
    Observe,
    /// Administer the cluster: nodes, backups, access.
    Cluster,
    /// Attach subscriptions to topics.
    Subscribe,
    /// All of the above except `cluster`.
    All,
}

/// The comma-separated actions of one argument.
#[derive(Clone, Debug)]
pub struct Actions(pub Vec<ActionArg>);

/// Reads comma-separated actions.
pub fn parse_actions(text: &str) -> Result<Actions, String> {
    text.split(',').map(|one| ActionArg::from_str(one.trim(), true)).collect::<Result<_, _>>().map(Actions)
}

/// Arguments of `access allow`, `deny` and `revoke`.
#[derive(Debug, Args)]
pub struct RuleArgs {
    /// Who the rule is for: user:NAME, cert:URI, token:SUBJECT or role:NAME.
    pub name: String,
    /// Comma-separated actions: send, receive, browse (read messages without consuming them), manage (create,
    /// change, purge, delete), observe (view settings and counts), subscribe (attach subscriptions to a
    /// topic), all (all of the preceding), or cluster (nodes, backups, access).
    #[arg(value_parser = parse_actions)]
    pub actions: Actions,
    /// Queue or topic that the rule covers, by the name that its clients use. A trailing `*` matches all
    /// names with this prefix.
    #[arg(default_value = "*")]
    pub queue: String,
    /// Apply the rule to all namespaces, instead of only the current one.
    #[arg(long)]
    pub all_namespaces: bool,
}

/// Arguments of `access limit`. An omitted option keeps the current limit; 0 removes a limit.
#[derive(Debug, Args)]
#[group(required = true, multiple = true, args = ["connections", "calls", "rate", "unacked", "queues", "bytes"])]
pub struct LimitArgs {
    /// Who the limits are for: user:NAME, cert:URI, token:SUBJECT, role:NAME, or namespace:NAME.
    pub name: String,
    /// Limit the number of open connections to each node; 0 removes the limit.
    #[arg(long, value_name = "COUNT")]
    pub connections: Option<u64>,
    /// Limit the number of concurrent calls to each node. A producer or consumer stream counts as one call.
    #[arg(long, value_name = "COUNT")]
    pub calls: Option<u64>,
    /// Limit the bytes per second that each node accepts, such as 10MiB. Faster senders are throttled, not
    /// rejected.
    #[arg(long, value_name = "BYTES", value_parser = bytes_per_second)]
    pub rate: Option<u64>,
    /// Limit the number of messages in flight. Each node counts them over the queues that it leads.
    #[arg(long, value_name = "COUNT")]
    pub unacked: Option<u64>,
    /// Limit the total number of queues, topics, subscriptions and bindings in a namespace.
    #[arg(long, value_name = "COUNT")]
    pub queues: Option<u64>,
    /// Limit the storage of a namespace: the sum of --bytes-max over its queues and topics.
    #[arg(long, value_name = "BYTES", value_parser = bytes)]
    pub bytes: Option<u64>,
}

/// Arguments of `access check`.
#[derive(Debug, Args)]
pub struct AccessCheckArgs {
    /// Comma-separated actions to check: send, receive, browse, manage, observe, all (all of the preceding),
    /// subscribe, or cluster. If omitted, only print who you are authenticated as.
    #[arg(value_parser = parse_actions)]
    pub actions: Option<Actions>,
    /// Queue or topic to check; it need not exist. If omitted, check the namespace as a whole, which is what
    /// policies require.
    pub queue: Option<String>,
    /// Check on behalf of someone else: user:NAME, cert:URI, token:SUBJECT or role:NAME. Requires the
    /// `cluster` permission.
    #[arg(long = "as", value_name = "NAME", requires = "actions")]
    pub subject: Option<String>,
}

/// Arguments of `access apply`.
#[derive(Debug, Args)]
pub struct AccessApplyArgs {
    /// File to read (TOML, YAML or JSON); `-` for standard input.
    #[arg(long, short = 'f')]
    pub file: PathBuf,
    /// Show what would change, without changing anything.
    #[arg(long)]
    pub dry_run: bool,
    /// Delete the users, roles and quotas that are not in the file.
    #[arg(long)]
    pub prune: bool,
    /// Do not ask for confirmation before deleting.
    #[arg(long, short = 'y')]
    pub yes: bool,
}

/// Arguments of `audit`.
#[derive(Debug, Args)]
pub struct AuditArgs {
    /// Show only entries about this queue, policy or topic (with its subscriptions). Default: all entries
    /// that you may see, in all namespaces.
    pub name: Option<String>,
    /// Show only entries of this caller, such as user:NAME.
    #[arg(long, value_name = "NAME")]
    pub by: Option<String>,
    /// Maximum number of entries to show.
    #[arg(long, short = 'n', default_value_t = 50, value_parser = clap::value_parser!(u32).range(1..))]
    pub count: u32,
}

/// Commands of `phalanx access`.
#[derive(Debug, Subcommand)]
pub enum AccessCommand {
    /// Allow actions on queues and topics. Anything that no rule allows is denied.
    Allow(RuleArgs),
    /// Deny actions on queues and topics. This overrides rules that allow them.
    Deny(RuleArgs),
    /// Remove actions from the `allow` and `deny` rules for these queues.
    Revoke(RuleArgs),
    /// Grant a role to a user. All rules of the role then apply to the user.
    Grant {
        /// The user: user:NAME, cert:URI or token:SUBJECT.
        name: String,
        /// The role; the prefix `role:` is optional.
        role: String,
    },
    /// Remove a role from a user.
    Ungrant {
        /// The user: user:NAME, cert:URI or token:SUBJECT.
        name: String,
        /// The role; the prefix `role:` is optional.
        role: String,
    },
    /// Set quotas for a user, role or namespace.
    Limit(LimitArgs),
    /// Set the password of a user, from a file or from the first line of standard input.
    Password {
        /// The user: user:NAME.
        name: String,
        /// File that contains the password.
        #[arg(long, value_name = "FILE")]
        file: Option<PathBuf>,
    },
    /// Print a user's access key: the id and secret with which programs sign their requests to a gateway,
    /// such as the SQS gateway.
    ///
    /// The key stays the same until it is revoked.
    Key {
        /// The user: user:NAME, cert:URI or token:SUBJECT.
        name: String,
        /// Print the key as a file for GOOGLE_APPLICATION_CREDENTIALS. URL is where clients reach the Pub/Sub
        /// gateway, such as pubsub.example.org:8085.
        #[arg(long, value_name = "URL")]
        google: Option<String>,
        /// Project id to put in that file, for programs that do not specify one [default: the namespace]
        #[arg(long, requires = "google")]
        project: Option<String>,
        /// Print the key as an Azure Service Bus connection string. HOST is where clients reach the Service
        /// Bus gateway, such as bus.example.org, or amqp://localhost:5672 without TLS.
        #[arg(long, value_name = "HOST", conflicts_with = "google")]
        servicebus: Option<String>,
    },
    /// Revoke a user's access key. `access key` then prints a new one.
    RevokeKeys {
        /// The user: user:NAME, cert:URI or token:SUBJECT.
        name: String,
    },
    /// Check whether you or someone else may perform an action, and show which rule decides.
    ///
    /// The exit status is 1 if one of the actions is denied.
    Check(AccessCheckArgs),
    /// Create and update users, roles and quotas from a file.
    Apply(AccessApplyArgs),
    /// Print all users, roles and quotas as a file for `access apply`, without passwords.
    Export,
    /// List users and roles with their rules and limits.
    #[command(visible_alias = "ls")]
    List,
    /// Delete a user, or a role that is not granted to anyone.
    #[command(visible_aliases = ["rm", "remove"])]
    Delete {
        /// The user or role, such as user:NAME or role:NAME.
        name: String,
    },
}
