//! `phalanx subscribe`: prints messages as they are published to a topic.

use phalanx_client::{Admin, Client, Error, Place, Subscription, SubscriptionSettings};
use phalanx_host::PROTOCOLS;
use phalanx_operator::messages::filter::RecordFilter;
use phalanx_operator::replay_check::ReplayCheck;

use super::partitioned::PartitionedTopic;
use crate::args::{CommonArgs, ConsumeArgs, OutputFormat, SubscribeArgs};
use crate::command::{connect, consume};
use crate::terminal::messages::partitions::{self, RecordFormat, Watched};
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
        topic.check_place(args.from.as_ref())?;
        return subscribe_to_partitions(&client, Some(topic), &settings, &args, common).await;
    }
    let replay = ReplayCheck::new(&client, PROTOCOLS, args.from.as_ref());
    if !args.filter.is_empty() && matches!(replay.place_in_partition(&args.topic).await, Ok(Some(_))) {
        return subscribe_to_partitions(&client, None, &settings, &args, common).await;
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

/// Subscribes to all partitions of `whole`, or else to the one that `args` names.
async fn subscribe_to_partitions(
    client: &Client,
    mut whole: Option<PartitionedTopic>,
    settings: &SubscriptionSettings,
    args: &SubscribeArgs,
    common: &CommonArgs,
) -> Outcome {
    let admin = client.admin();
    let mut stop = StopSignals::watch()?;
    let mut subscriptions = Vec::new();
    let watching = async {
        let output = if args.json { OutputFormat::Json } else { common.output };
        let format = RecordFormat { output, headers: args.headers };
        let mut count = args.count.unwrap_or(u64::MAX);
        let mut consumers = Vec::new();
        let mut from = args.from.clone();
        let Some(topic) = &mut whole else {
            consumers.push(open(client, &args.topic, settings, from.as_ref(), &mut subscriptions).await?);
            return partitions::watch(&mut consumers, &mut count, &format, &mut stop).await;
        };
        loop {
            if topic.partitions.len() > PARTITIONS_MAX {
                let advice = "use `phalanx topic read --follow`";
                return Err(Failure::new(format!(
                    "{topic}, and this command takes {PARTITIONS_MAX}: {advice}"
                )));
            }
            for (_, log) in topic.partitions[consumers.len()..].iter().take_while(|_| !stop.has_arrived()) {
                consumers.push(open(client, log, settings, from.as_ref(), &mut subscriptions).await?);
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

/// Consumes a new subscription of a partition, which it adds to `subscriptions`.
async fn open(
    client: &Client,
    log: &str,
    settings: &SubscriptionSettings,
    from: Option<&Place>,
    subscriptions: &mut Vec<Subscription>,
) -> Result<Watched, Error> {
    let admin = client.admin();
    let consume = |queue: &str| client.consumer(queue).name(CONSUMER_NAME).window(WINDOW).auto_ack();
    let made = admin.create_ephemeral_subscription(log, settings.clone(), from.cloned()).await?;
    subscriptions.push(made.clone());
    let consumer = consume(&made.queue).open().await?;
    // Until it had this subscription, the partition may have packed its records, as an added one does in its
    // first second. Nodes see none of their headers, so the filter then has to run here.
    if settings.filter.is_empty() || !ReplayCheck::new(client, PROTOCOLS, from).may_meet_batch(log).await {
        return Ok(Watched { consumer, filter: None });
    }
    // With `latest_only`, a record that does not match would replace one that does.
    let unfiltered = SubscriptionSettings { filter: String::new(), latest_only: false, ..settings.clone() };
    let successor = admin.create_ephemeral_subscription(log, unfiltered, from.cloned()).await?;
    let builder = consume(&successor.queue);
    subscriptions.pop();
    subscriptions.push(successor);
    drop(consumer);
    delete(&admin, &made).await;
    Ok(Watched { consumer: builder.open().await?, filter: Some(RecordFilter::parse(&settings.filter)?) })
}

async fn delete(admin: &Admin, made: &Subscription) {
    // If this fails, the subscription expires automatically.
    if let Err(error) = admin.delete_subscription(&made.topic, &made.name).await {
        output::note(&format!(
            "phalanx: the subscription was not deleted, but will expire automatically: {error}"
        ));
    }
}
