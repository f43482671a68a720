//! The program of `test_failover.py` for fe2o3-amqp: `with-fe2o3 HOST:PORT NAME`

use std::error::Error;
use std::path::Path;
use std::time::Duration;

use fe2o3_amqp::sasl_profile::SaslProfile;
use fe2o3_amqp::session::SessionHandle;
use fe2o3_amqp::transaction::{
    Controller, Transaction, TransactionDischarge, TransactionPosting, TransactionRetirement,
};
use fe2o3_amqp::types::messaging::{Source, Target, TerminusDurability, TerminusExpiryPolicy};
use fe2o3_amqp::types::primitives::Symbol;
use fe2o3_amqp::{Connection, Receiver, Sender, Session};

const ROLLBACK_EVERY: u64 = 4;
const RECONNECT_DELAY: Duration = Duration::from_millis(250);

#[tokio::main(flavor = "current_thread")]
async fn main() {
    let arguments: Vec<String> = std::env::args().collect();
    let mut round = 0;
    while let Err(error) = connect_and_work(&arguments[1], &arguments[2], &mut round).await {
        println!("failed {error}");
        tokio::time::sleep(RECONNECT_DELAY).await;
    }
}

async fn connect_and_work(address: &str, name: &str, round: &mut u64) -> Result<(), Box<dyn Error>> {
    let url = format!("amqp://{address}");
    let builder = Connection::builder().container_id(name).sasl_profile(SaslProfile::Anonymous);
    let mut connection = builder.open(url.as_str()).await?;
    let mut session = Session::begin(&mut connection).await?;
    tokio::select! {
        result = work(&mut session, name, round) => result?,
        // An unsettled send does not end with its connection.
        result = connection.on_close() => return Err(format!("closed: {result:?}").into()),
    }
    session.end().await?;
    Ok(connection.close().await?)
}

async fn work(session: &mut SessionHandle<()>, name: &str, round: &mut u64) -> Result<(), Box<dyn Error>> {
    let source = Source::builder()
        .address(format!("{name}/#"))
        .capabilities(vec![Symbol::from("topic")])
        .durable(TerminusDurability::UnsettledState)
        .expiry_policy(TerminusExpiryPolicy::Never)
        .build();
    let target = Target::builder().address(format!("{name}/own")).capabilities(vec![Symbol::from("topic")]);
    let mut publisher = Sender::builder().name("own").target(target.build()).attach(session).await?;
    let mut left = Sender::attach(session, "left", format!("{name}-left")).await?;
    let mut right = Sender::attach(session, "right", format!("{name}-right")).await?;
    let controller = Controller::attach(session, "controller").await?;
    let subscriber = Receiver::builder().name("numbers").source(source).auto_accept(false);
    // A link that is dropped closes itself, which would delete the subscription.
    let mut subscriber = std::mem::ManuallyDrop::new(subscriber.attach(session).await?);

    while !Path::new("stop").exists() {
        *round += 1;
        publisher.send(round.to_string()).await?.accepted_or("the publication was refused")?;
        println!("published {round}");
        let delivery = subscriber.recv::<String>().await?;
        let body = format!("{round} {}", delivery.body());
        let transaction = Transaction::declare(&controller, None).await?;
        transaction.post(&mut left, body.clone()).await?;
        transaction.accept(&mut subscriber, &delivery).await?;
        transaction.post(&mut right, body.clone()).await?;
        if round.is_multiple_of(ROLLBACK_EVERY) {
            println!("aborted {body}");
            transaction.rollback().await?;
        } else {
            transaction.commit().await?;
            println!("forwarded {body}");
        }
    }
    Ok(())
}
