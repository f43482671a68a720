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
    /// Read messages without taking them.
    Browse,
    /// Create, change, purge and delete queues and topics.
    Manage,
    /// See settings and message counts.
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
    /// Actions, comma-separated: send, receive, browse (read messages without taking them), manage (create,
    /// change, purge, delete), observe (settings and counts), subscribe (attach subscriptions to a topic),
    /// all (of these), or cluster (nodes, backups, access).
    #[arg(value_parser = parse_actions)]
    pub actions: Actions,
    /// Queue or topic that the rule covers, as its clients call it. A `*` at the end matches all names that
    /// begin like this.
    #[arg(default_value = "*")]
    pub queue: String,
    /// Cover all namespaces, not only that of --namespace.
    #[arg(long)]
    pub all_namespaces: bool,
}

/// Arguments of `access limit`. An option that is left out keeps the current limit; 0 removes a limit.
#[derive(Debug, Args)]
#[group(required = true, multiple = true, args = ["connections", "calls", "rate", "unacked", "queues", "bytes"])]
pub struct LimitArgs {
    /// Who the limits are for: user:NAME, cert:URI, token:SUBJECT, role:NAME, or namespace:NAME.
    pub name: String,
    /// Most open connections to each node; 0 removes the limit.
    #[arg(long, value_name = "COUNT")]
    pub connections: Option<u64>,
    /// Most concurrent calls to each node; the stream of a producer or consumer counts as one.
    #[arg(long, value_name = "COUNT")]
    pub calls: Option<u64>,
    /// Most bytes per second that each node accepts, such as 10MiB. Faster senders are slowed down, not
    /// refused.
    #[arg(long, value_name = "BYTES", value_parser = bytes_per_second)]
    pub rate: Option<u64>,
    /// Most messages in flight, counted by each node over the queues that it leads.
    #[arg(long, value_name = "COUNT")]
    pub unacked: Option<u64>,
    /// For a namespace: most queues, topics, subscriptions and bindings together.
    #[arg(long, value_name = "COUNT")]
    pub queues: Option<u64>,
    /// For a namespace: most bytes that its queues and topics may be allowed to hold, as the sum of their
    /// --bytes-max.
    #[arg(long, value_name = "BYTES", value_parser = bytes)]
    pub bytes: Option<u64>,
}

/// Arguments of `access check`.
#[derive(Debug, Args)]
pub struct AccessCheckArgs {
    /// Actions, comma-separated: send, receive, browse, manage, observe, all (of these), subscribe, or
    /// cluster. Without them, only print who you are.
    #[arg(value_parser = parse_actions)]
    pub actions: Option<Actions>,
    /// Queue or topic; it need not exist. Without it: the namespace as a whole, as for policies.
    pub queue: Option<String>,
    /// Ask about somebody else: user:NAME, cert:URI, token:SUBJECT or role:NAME. Needs the action `cluster`.
    #[arg(long = "as", value_name = "NAME", requires = "actions")]
    pub subject: Option<String>,
}

/// Arguments of `access apply`.
#[derive(Debug, Args)]
pub struct AccessApplyArgs {
    /// File to read (TOML, YAML or JSON); `-` for standard input.
    #[arg(long, short = 'f')]
    pub file: PathBuf,
    /// Show what would change, and change nothing.
    #[arg(long)]
    pub dry_run: bool,
    /// Delete the users, roles and quotas that the file does not name.
    #[arg(long)]
    pub prune: bool,
    /// Do not ask for confirmation before deleting.
    #[arg(long, short = 'y')]
    pub yes: bool,
}

/// Arguments of `audit`.
#[derive(Debug, Args)]
pub struct AuditArgs {
    /// Only entries about this queue, policy, or topic with its subscriptions. Without it: all that you may
    /// see, of all namespaces.
    pub name: Option<String>,
    /// Only entries of this caller, such as user:NAME.
    #[arg(long, value_name = "NAME")]
    pub by: Option<String>,
    /// Most entries to show.
    #[arg(long, short = 'n', default_value_t = 50, value_parser = clap::value_parser!(u32).range(1..))]
    pub count: u32,
}

/// Commands of `phalanx access`.
#[derive(Debug, Subcommand)]
pub enum AccessCommand {
    /// Allow actions on queues and topics. Whatever no rule allows is refused.
    Allow(RuleArgs),
    /// Deny actions on queues and topics, whatever other rules allow.
    Deny(RuleArgs),
    /// Remove actions from the `allow` and `deny` rules for these queues.
    Revoke(RuleArgs),
    /// Give a user a role: all rules of the role then apply to the user too.
    Grant {
        /// The user: user:NAME, cert:URI or token:SUBJECT.
        name: String,
        /// The role; the prefix `role:` may be left out.
        role: String,
    },
    /// Take a role away from a user.
    Ungrant {
        /// The user: user:NAME, cert:URI or token:SUBJECT.
        name: String,
        /// The role; the prefix `role:` may be left out.
        role: String,
    },
    /// Limit how much of the cluster a user, role or namespace may use.
    Limit(LimitArgs),
    /// Set the password of a user, from a file or from the first line of standard input.
    Password {
        /// The user: user:NAME.
        name: String,
        /// File that contains the password.
        #[arg(long, value_name = "FILE")]
        file: Option<PathBuf>,
    },
    /// Print the access key of a user: the id and the secret with which programs sign their requests to a
    /// gateway, such as those of Amazon SQS.
    ///
    /// The key is the same each time, until it is revoked.
    Key {
        /// The user: user:NAME, cert:URI or token:SUBJECT.
        name: String,
        /// Print it as a key file for GOOGLE_APPLICATION_CREDENTIALS. URL is where clients reach the Pub/Sub
        /// gateway, such as pubsub.example.org:8085.
        #[arg(long, value_name = "URL")]
        google: Option<String>,
        /// The project in that file, for programs that name none [default: the namespace]
        #[arg(long, requires = "google")]
        project: Option<String>,
        /// Print it as a connection string of Azure Service Bus. HOST is where clients reach that gateway,
        /// such as bus.example.org, or amqp://localhost:5672 without TLS.
        #[arg(long, value_name = "HOST", conflicts_with = "google")]
        servicebus: Option<String>,
    },
    /// Revoke the access key of a user. `access key` then prints another one.
    RevokeKeys {
        /// The user: user:NAME, cert:URI or token:SUBJECT.
        name: String,
    },
    /// Say who you are, whether you or somebody else may do something, and which rule decides.
    ///
    /// The exit status is 1 if one of the actions is not allowed.
    Check(AccessCheckArgs),
    /// Create and change users, roles and quotas as a file declares them.
    Apply(AccessApplyArgs),
    /// Print all users, roles and quotas as a file for `access apply`, without passwords.
    Export,
    /// List users and roles with their rules and limits.
    #[command(visible_alias = "ls")]
    List,
    /// Delete a user, or a role that nobody has.
    #[command(visible_aliases = ["rm", "remove"])]
    Delete {
        /// The user or role, such as user:NAME or role:NAME.
        name: String,
    },
}
