//! Spreads the clients of a protocol that does not find leaders over all nodes, as a load balancer would.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use phalanx_bench::Error;

use super::Target;

/// A target for each node. Queues, producers and consumers each take the nodes in turn.
#[derive(Clone, Debug)]
pub struct Spread<T> {
    nodes: Arc<[T]>,
    opened: Arc<Opened>,
}

#[derive(Debug, Default)]
struct Opened {
    queues: AtomicUsize,
    producers: AtomicUsize,
    consumers: AtomicUsize,
}

impl<T> Spread<T> {
    /// The first queue, producer and consumer go to the first of `nodes`.
    ///
    /// # Panics
    /// When there is no node.
    pub fn new(nodes: Vec<T>) -> Self {
        assert!(!nodes.is_empty());
        Self { nodes: nodes.into(), opened: Arc::default() }
    }

    /// In RabbitMQ, the node that creates a queue leads it, so this spreads the leaders.
    fn next_for_queue(&self) -> &T {
        &self.nodes[self.opened.queues.fetch_add(1, Ordering::Relaxed) % self.nodes.len()]
    }

    fn next_for_producer(&self) -> &T {
        &self.nodes[self.next_turn(&self.opened.producers)]
    }

    /// Consumers go round the other way, or each would share a node with the producer of its queue.
    fn next_for_consumer(&self) -> &T {
        let count = self.nodes.len();
        &self.nodes[(count - self.next_turn(&self.opened.consumers)) % count]
    }

    /// Each round begins one node later. In step with the queues, every client would be at its leader.
    fn next_turn(&self, opened: &AtomicUsize) -> usize {
        let index = opened.fetch_add(1, Ordering::Relaxed);
        (index + index / self.nodes.len()) % self.nodes.len()
    }
}

impl<T: Target> Target for Spread<T> {
    type Producer = T::Producer;
    type Consumer = T::Consumer;

    async fn create_queue(&self, queue: &str) -> Result<(), Error> {
        self.next_for_queue().create_queue(queue).await
    }

    async fn delete_queue(&self, queue: &str) -> Result<(), Error> {
        self.nodes[0].delete_queue(queue).await
    }

    async fn producer(&self, queue: &str, window: usize) -> Result<T::Producer, Error> {
        self.next_for_producer().producer(queue, window).await
    }

    async fn consumer(&self, queue: &str, window: usize) -> Result<T::Consumer, Error> {
        self.next_for_consumer().consumer(queue, window).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The nodes of each queue, its producer and its consumer.
    fn placements(count: usize) -> Vec<[usize; 3]> {
        let spread = Spread::new(vec![0, 1, 2]);
        let place = |_| [*spread.next_for_queue(), *spread.next_for_producer(), *spread.next_for_consumer()];
        (0..count).map(place).collect()
    }

    #[test]
    fn each_round_gives_every_node_a_queue_a_producer_and_a_consumer() {
        for round in placements(18).chunks(3) {
            for role in 0..3 {
                assert!((0..3).all(|node| round.iter().any(|nodes| nodes[role] == node)), "{round:?}");
            }
        }
    }

    #[test]
    fn a_third_of_the_clients_is_at_the_node_that_created_their_queue() {
        let placed = placements(18);
        assert_eq!(placed.iter().filter(|[queue, producer, _]| queue == producer).count(), 6);
        assert_eq!(placed.iter().filter(|[queue, _, consumer]| queue == consumer).count(), 6);
    }
}
