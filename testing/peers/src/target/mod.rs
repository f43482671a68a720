//! The clients of the peers and of the gateways, as targets of the load generator.

#[cfg(feature = "clients")]
mod amqp10;
#[cfg(feature = "clients")]
mod nats;
#[cfg(feature = "clients")]
mod nats_batch;
#[cfg(feature = "clients")]
mod pubsub;
#[cfg(feature = "clients")]
mod rabbitmq;
#[cfg(feature = "clients")]
mod redis;
mod spread;

pub use phalanx_bench::target::{Consumer, Delivery, Phalanx, Producer, SendError, Target};
pub use spread::Spread;
#[cfg(feature = "clients")]
pub use {amqp10::Amqp10, nats::Nats, pubsub::PubSub, rabbitmq::RabbitMq, redis::Redis};
