//! Arguments of `phalanx send`, `receive`, `consume`, `subscribe`, `request` and `reply`.

use std::path::PathBuf;
use std::time::SystemTime;

use clap::{ArgGroup, Args};
use phalanx_formats::parse::{duration_ms, header, place, unix_time};

use phalanx_client::Place;

/// Arguments of `send`.
#[derive(Debug, Args)]
pub struct SendArgs {
    /// The queue or topic.
    pub queue: String,
    /// Body of the message. Default: the content of --file or of standard input.
    pub body: Option<String>,
    /// Send the content of a file as one message.
    #[arg(long, short = 'f', value_name = "FILE", conflicts_with = "body")]
    pub file: Option<PathBuf>,
    /// Send each line of standard input (or of --file) as a message. If one is refused, no message after it
    /// is stored.
    #[arg(long, conflicts_with = "body")]
    pub lines: bool,
    /// Send each JSON object of standard input (or of --file) as a message; the objects may be in an array.
    /// Fields are those that `consume --json` prints: body or body_base64, group, headers, content_type,
    /// deduplication_id, correlation_id, reply_to, traceparent, routing_key, priority; and delay_ms,
    /// deliver_at_ms, ttl_ms. A body that is an object or an array is sent as its JSON text.
    #[arg(long, conflicts_with_all = ["body", "lines"])]
    pub json: bool,
    /// Ordering key: messages with the same key are settled in order.
    #[arg(long, short = 'g', value_name = "KEY")]
    pub group: Option<String>,
    /// Routing key, for topics: words between dots, which the patterns of subscriptions match.
    #[arg(long, short = 'k', value_name = "KEY", default_value = "", hide_default_value = true)]
    pub routing_key: String,
    /// For topics: refuse a message that matches no subscription.
    #[arg(long)]
    pub mandatory: bool,
    /// Header, as NAME=VALUE; may be repeated.
    #[arg(long, short = 'H', value_name = "NAME=VALUE", value_parser = header)]
    pub header: Vec<(String, String)>,
    /// Content type, such as application/json.
    #[arg(long, value_name = "TYPE", default_value = "", hide_default_value = true)]
    pub content_type: String,
    /// Deduplication id: a second message with the same id is not stored within the queue's deduplication
    /// window.
    #[arg(long, value_name = "ID", conflicts_with_all = ["lines", "json"])]
    pub dedup_id: Option<String>,
    /// Deliver the message only after this time, such as 10m or 30d; 0 for at once, even if the queue delays
    /// messages.
    #[arg(long, value_name = "DURATION", value_parser = duration_ms)]
    pub delay: Option<u64>,
    /// Deliver the message no earlier than this time, in seconds since 1970, such as "$(date -d 'tomorrow
    /// 9:00' +%s)".
    #[arg(long, value_name = "SECONDS", value_parser = unix_time)]
    pub deliver_at: Option<SystemTime>,
    /// Let the message expire when it has waited this long, such as 30s.
    #[arg(long, value_name = "DURATION", value_parser = duration_ms)]
    pub ttl: Option<u64>,
    /// Priority, 0 to 255. Higher ones are delivered first, but never before earlier messages of the same
    /// ordering group.
    #[arg(long, short = 'p', value_name = "0..255", default_value_t = 0, hide_default_value = true, value_parser = clap::value_parser!(u32).range(0..=255))]
    pub priority: u32,
    /// Correlation id, for applications.
    #[arg(long, value_name = "ID", default_value = "", hide_default_value = true)]
    pub correlation_id: String,
    /// Queue where the sender expects a reply, for applications.
    #[arg(long, value_name = "QUEUE", default_value = "", hide_default_value = true)]
    pub reply_to: String,
}

/// Arguments of `receive`.
#[derive(Debug, Args)]
#[command(group(ArgGroup::new("returns").args(["nack", "defer", "reject"])))]
pub struct ReceiveArgs {
    /// The queue.
    pub queue: String,
    /// Most messages to receive.
    #[arg(long, short = 'n', default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=1024))]
    pub count: u32,
    /// Wait this long for the first message.
    #[arg(long, short = 'w', default_value = "0s", value_name = "DURATION", value_parser = duration_ms)]
    pub wait: u64,
    /// Print the messages without acknowledging them: they are delivered again when the lease ends.
    #[arg(long)]
    pub no_ack: bool,
    /// Print the messages, then reject them: they go to the queue's dead-letter target, or are dropped if it
    /// has none.
    #[arg(long, conflicts_with = "no_ack")]
    pub reject: bool,
    /// With --reject: why. The dead letters get it as the header phalanx-dead-letter-cause.
    #[arg(long, value_name = "TEXT", requires = "reject")]
    pub cause: Option<String>,
    /// Print the messages, then defer them: they are parked until somebody asks for them with --sequence.
    #[arg(long, conflicts_with_all = ["no_ack", "reject", "auto_ack"])]
    pub defer: bool,
    /// Print the messages, then return them to the queue. That counts as an attempt.
    #[arg(long, conflicts_with_all = ["no_ack", "auto_ack", "keep"])]
    pub nack: bool,
    /// With --nack, --defer or --reject: the messages have this header from now on; may be repeated.
    #[arg(long, value_name = "NAME=VALUE", value_parser = header)]
    #[arg(requires = "returns", conflicts_with = "auto_ack")]
    pub set_header: Vec<(String, String)>,
    /// With --nack, --defer or --reject: the messages lose this header; may be repeated.
    #[arg(long, value_name = "NAME", requires = "returns", conflicts_with = "auto_ack")]
    pub remove_header: Vec<String>,
    /// Hold this ordering group, receive only from it, and release it. With --no-ack it stays held until the
    /// lease ends. --keep sets its state even if it has no messages.
    #[arg(long, value_name = "KEY")]
    pub hold: Option<String>,
    /// Like --hold, for the next group that has a message and no consumer.
    #[arg(long, conflicts_with_all = ["hold", "sequence"])]
    pub hold_next: bool,
    /// Store this text as the state of the ordering group, in one step with the acknowledgements. --headers
    /// and --json show it with every later message of the group. '' deletes it.
    #[arg(long, value_name = "TEXT", conflicts_with_all = ["no_ack", "reject", "defer", "auto_ack"])]
    pub keep: Option<String>,
    /// Receive only the parked message with this sequence; may be repeated.
    #[arg(long, value_name = "N", conflicts_with_all = ["count", "wait"])]
    pub sequence: Vec<u64>,
    /// With --sequence: a message that comes back is deferred again, instead of going to any consumer.
    #[arg(long, requires = "sequence")]
    pub keep_parked: bool,
    /// With --sequence: also take a ready message, unless its ordering group holds it back.
    #[arg(long, requires = "sequence")]
    pub include_ready: bool,
    /// Take only messages that match, such as "region = 'eu'" or "@correlation_id = 'a7'". The others stay.
    #[arg(long, value_name = "EXPRESSION", conflicts_with_all = ["sequence", "hold", "hold_next"])]
    pub selector: Option<String>,
    /// Deliver at most once: the server acknowledges messages when it delivers them, whether they are printed
    /// or not.
    #[arg(long, conflicts_with = "no_ack")]
    pub auto_ack: bool,
    /// Lease of the messages, such as 30s. Default: the queue's.
    #[arg(long, value_name = "DURATION", value_parser = duration_ms)]
    pub lease: Option<u64>,
    /// Print JSON lines: the same as --output json.
    #[arg(long)]
    pub json: bool,
    /// Print headers and the other fields of a message, too. JSON always has them.
    #[arg(long)]
    pub headers: bool,
}

/// Arguments of `subscribe`.
#[derive(Debug, Args)]
pub struct SubscribeArgs {
    /// The topic.
    pub topic: String,
    /// Print only messages whose routing key matches: words between dots, * for one word, # for any number.
    #[arg(long, short = 'p', value_name = "PATTERN", default_value = "", hide_default_value = true)]
    pub pattern: String,
    /// Print only messages whose headers match, such as "region = 'eu' and amount >= 10.5".
    #[arg(long, short = 'f', value_name = "EXPRESSION", default_value = "", hide_default_value = true)]
    pub filter: String,
    /// Start from this position instead of from now: earliest, a sequence, how long ago (such as 15m) or
    /// unix:SECONDS.
    #[arg(long, value_name = "PLACE", value_parser = place)]
    pub from: Option<Place>,
    /// Print only the newest message of each ordering key that has not been printed yet.
    #[arg(long)]
    pub latest_only: bool,
    /// Exit 0 after this many messages.
    #[arg(long, short = 'n', value_name = "N")]
    pub count: Option<u64>,
    /// Print JSON lines: the same as --output json.
    #[arg(long)]
    pub json: bool,
    /// Print headers and the other fields of a message, too. JSON always has them.
    #[arg(long)]
    pub headers: bool,
}

/// Arguments of `request`.
#[derive(Debug, Args)]
pub struct RequestArgs {
    /// Queue that takes the requests.
    pub queue: String,
    /// Body of the request. Default: standard input.
    pub body: Option<String>,
    /// Wait this long for the reply.
    #[arg(long, short = 'w', default_value = "30s", value_name = "DURATION", value_parser = duration_ms)]
    pub wait: u64,
    /// Ordering key: requests with the same key are answered in order.
    #[arg(long, short = 'g', value_name = "KEY")]
    pub group: Option<String>,
    /// Header, as NAME=VALUE; may be repeated.
    #[arg(long, short = 'H', value_name = "NAME=VALUE", value_parser = header)]
    pub header: Vec<(String, String)>,
}

/// Arguments of `reply`.
#[derive(Debug, Args)]
pub struct ReplyArgs {
    /// Queue that takes the requests.
    pub queue: String,
    /// Run this command with `sh -c` for each request. It reads the body on standard input, and what it
    /// prints is the reply. If it exits with another status than 0, the request goes back to the queue.
    #[arg(long, value_name = "CMD")]
    pub exec: String,
    /// Most commands that run at the same time.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=1024))]
    pub concurrency: u32,
    /// Exit 0 after this many replies.
    #[arg(long, short = 'n', value_name = "N")]
    pub count: Option<u64>,
}

/// Arguments of `consume`.
#[derive(Debug, Args)]
pub struct ConsumeArgs {
    /// The queue.
    pub queue: String,
    /// Exit 0 after this many messages, each acknowledged.
    #[arg(long, short = 'n', value_name = "N")]
    pub count: Option<u64>,
    /// Wait for more messages when the queue is empty. Default: exit then, unless --count is given.
    #[arg(long)]
    pub follow: bool,
    /// Run this command with `sh -c` for each message, one at a time, with the body on standard input. Exit
    /// status 0 acknowledges the message, any other returns it to the queue. 126 and 127 mean that the
    /// command cannot run, and end `consume`. The environment has PHALANX_SEQUENCE, PHALANX_TOKEN,
    /// PHALANX_ATTEMPT and PHALANX_GROUP.
    #[arg(long, value_name = "CMD")]
    pub exec: Option<String>,
    /// Most messages in flight; with --exec always 1.
    #[arg(long, default_value_t = 256, value_parser = clap::value_parser!(u32).range(1..=65_536))]
    pub window: u32,
    /// Deliver at most once: messages are acknowledged before they are printed or processed, and none is
    /// delivered again.
    #[arg(long)]
    pub auto_ack: bool,
    /// Priority of this consumer. Those with a lower one get messages only while its window is full; on
    /// queues with --single-active, none at all.
    #[arg(long, value_name = "N", default_value_t = 0)]
    pub priority: u32,
    /// Be the only consumer of the queue: fail if it has another one, and keep others away.
    #[arg(long)]
    pub exclusive: bool,
    /// Take only messages that match, such as "region = 'eu'" or "@correlation_id = 'a7'". The others stay.
    #[arg(long, value_name = "EXPRESSION")]
    pub selector: Option<String>,
    /// Name of this consumer in `queue info`.
    #[arg(long, default_value = "phalanx-cli")]
    pub name: String,
    /// With --exec: wait this long before a returned message is delivered again; 0 for the queue's back-off.
    #[arg(long, default_value = "1s", value_name = "DURATION", value_parser = duration_ms)]
    pub nack_delay: u64,
    /// With --exec: exit status with which the command rejects its message. The message is not tried again,
    /// and goes to the queue's dead-letter target if there is one.
    #[arg(long, value_name = "STATUS", requires = "exec", value_parser = clap::value_parser!(i32).range(1..=255))]
    pub reject_status: Option<i32>,
    /// Print JSON lines: the same as --output json.
    #[arg(long)]
    pub json: bool,
    /// Print headers and the other fields of a message, too. JSON always has them.
    #[arg(long)]
    pub headers: bool,
}
