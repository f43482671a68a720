//! Questions to the other gateways for a client that must be served even without their answers, such as one
//! that fails over while a node hangs.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout};

use super::peers::{self, Answer, QUESTIONS_MAX, Question};
use crate::AmqpGateway;

/// How long a client waits for its turn and for the answers.
const ANSWER_WAIT: Duration = Duration::from_secs(2);
/// How long nobody asks after such a wait was in vain, so that not every client has to sit through it.
const PAUSE: Duration = Duration::from_secs(10);

pub(crate) struct BriefQuestions {
    /// These are apart from the turns of the management API, which a crowd of clients must not hold up.
    turns: Arc<Semaphore>,
    paused_until: Mutex<Instant>,
}

impl Default for BriefQuestions {
    fn default() -> Self {
        Self { turns: Arc::new(Semaphore::new(QUESTIONS_MAX)), paused_until: Mutex::new(Instant::now()) }
    }
}

/// Returns no answers unless they come at once.
pub(super) async fn ask_others_briefly(gateway: &AmqpGateway, question: Question) -> Vec<Answer> {
    let state = &gateway.0.brief_questions;
    // `phalanx dev` has one gateway for all its nodes.
    if gateway.settings().is_dev || Instant::now() < *state.paused_until.lock() {
        return Vec::new();
    }
    let asking = async {
        let turn = Arc::clone(&state.turns).acquire_owned().await.ok()?;
        let gateway = gateway.clone();
        // The node goes on relaying a question that nobody waits for, so the turn lasts until its end.
        let asked = tokio::spawn(async move {
            let _turn = turn;
            peers::ask_others(&gateway, &question).await.ok()
        });
        asked.await.ok().flatten()
    };
    if let Ok(Some((answers, _))) = timeout(ANSWER_WAIT, asking).await {
        return answers;
    }
    let now = Instant::now();
    if std::mem::replace(&mut *state.paused_until.lock(), now + PAUSE) <= now {
        tracing::warn!("not all nodes answer: RabbitMQ's limits and metrics count only this node's clients");
    }
    Vec::new()
}
