//! `phalanx subscribe`: prints messages as they are published to a topic.

use phalanx_client::{Admin, Client, Place, Subscription, SubscriptionSettings};

use super::partitioned::PartitionedTopic;
use crate::args::{CommonArgs, ConsumeArgs, OutputFormat, SubscribeArgs};
use crate::command::{connect, consume};
use crate::terminal::messages::partitions::{self, RecordFormat};
use crate::terminal::output::{self, Failure, Outcome};
use crate::terminal::worker::StopSignals;

/// Messages in flight.
const WINDOW: u32 = 256;
/// Maximum number of partitions that are subscribed to together. Each takes a subscription and a stream.
const PARTITIONS_MAX: usize = 256;
const CONSUMER_NAME: &str = "phalanx subscribe";

/// Runs `phalanx subscribe`: creates a temporary subscription, and consumes it until the command ends.
pub async fn run(args: SubscribeArgs, common: &CommonArgs) -> Outcome {
    let client = connect(common).await?;
    let admin = client.admin();
    let settings = SubscriptionSettings {
        pattern: args.pattern.clone(),
        filter: args.filter.clone(),
        latest_only: args.latest_only,
        ..SubscriptionSettings::default()
    };
    if let Some(topic) = PartitionedTopic::find_unless_native(&admin, &args.topic).await? {
        return subscribe_to_all(&client, topic, &settings, &args, common).await;
    }
    let made = admin.create_ephemeral_subscription(&args.topic, settings, args.from).await?;
    let consume = ConsumeArgs {
        queue: made.queue.clone(),
        count: args.count,
        follow: true,
        exec: None,
        window: WINDOW,
        name: CONSUMER_NAME.to_owned(),
        nack_delay: 0,
        reject_status: None,
        json: args.json,
        headers: args.headers,
        auto_ack: false,
        priority: 0,
        exclusive: false,
        selector: None,
    };
    let outcome = consume::run(consume, common).await;
    delete(&admin, &made).await;
    outcome
}

async fn subscribe_to_all(
    client: &Client,
    mut topic: PartitionedTopic,
    settings: &SubscriptionSettings,
    args: &SubscribeArgs,
    common: &CommonArgs,
) -> Outcome {
    topic.check_place(args.from.as_ref())?;
    let admin = client.admin();
    let mut stop = StopSignals::watch()?;
    let mut subscriptions = Vec::new();
    let watching = async {
        let output = if args.json { OutputFormat::Json } else { common.output };
        let format = RecordFormat { output, headers: args.headers };
        let mut count = args.count.unwrap_or(u64::MAX);
        let mut consumers = Vec::new();
        let mut from = args.from.clone();
        loop {
            if topic.partitions.len() > PARTITIONS_MAX {
                let advice = "use `phalanx topic read --follow`";
                return Err(Failure::new(format!(
                    "{topic}, and this command takes {PARTITIONS_MAX}: {advice}"
                )));
            }
            for (_, log) in topic.partitions[consumers.len()..].iter().take_while(|_| !stop.has_arrived()) {
                let made = admin.create_ephemeral_subscription(log, settings.clone(), from.clone()).await?;
                let builder = client.consumer(&made.queue).name(CONSUMER_NAME).window(WINDOW).auto_ack();
                subscriptions.push(made);
                consumers.push(builder.open().await?);
            }
            tokio::select! {
                outcome = partitions::watch(&mut consumers, &mut count, &format, &mut stop) => return outcome,
                // All records of an added partition are new.
                _ = topic.next_partition(&admin) => from = Some(Place::Earliest),
            }
        }
    };
    let outcome = watching.await;
    for made in &subscriptions {
        delete(&admin, made).await;
    }
    outcome
}

async fn delete(admin: &Admin, made: &Subscription) {
    // If this fails, the subscription expires automatically.
    if let Err(error) = admin.delete_subscription(&made.topic, &made.name).await {
        output::note(&format!(
            "phalanx: the subscription was not deleted, but will expire automatically: {error}"
        ));
    }
}
