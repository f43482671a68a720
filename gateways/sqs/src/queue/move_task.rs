//! Move tasks, as they are kept with the queue that messages are moved from.

use std::time::SystemTime;

use phalanx_client::Annotations;
use serde::{Deserialize, Serialize};

/// Annotation with the tasks.
const ANNOTATION: &str = "sqs.move-tasks";
/// Tasks that a queue remembers: as many as can be listed.
const REMEMBERED_MAX: usize = 10;
/// A task that has made no note for this time has lost its node, ms.
const SILENCE_MAX_MS: u64 = 60_000;

/// How far a task is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub enum Status {
    /// The task is moving messages.
    Running,
    /// The task was told to stop.
    Cancelling,
    /// The task has stopped after a cancellation.
    Cancelled,
    /// All messages were moved.
    Completed,
    /// The task ended early because of an error.
    Failed,
}

/// A task.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MoveTask {
    /// Unique id.
    pub id: String,
    /// How far it is.
    pub status: Status,
    /// ARN of the target; `None`: each message goes to where it came from.
    pub destination: Option<String>,
    /// Messages per second.
    pub rate: Option<u32>,
    /// Messages that were moved.
    pub moved: u64,
    /// Messages that were there when it began.
    pub total: u64,
    /// When it began, ms since 1970.
    pub started_ms: u64,
    /// When it last noted its progress, ms since 1970.
    pub noted_ms: u64,
    /// Why it failed.
    pub failure: Option<String>,
}

impl MoveTask {
    /// Whether it moves messages.
    #[must_use]
    pub fn is_active(&self) -> bool {
        matches!(self.status, Status::Running | Status::Cancelling)
    }

    /// Whether it is active, but has lost its node.
    #[must_use]
    pub fn is_silent(&self, now_ms: u64) -> bool {
        self.is_active() && now_ms > self.noted_ms.saturating_add(SILENCE_MAX_MS)
    }
}

/// The time as tasks note it.
#[must_use]
pub fn now_ms() -> u64 {
    phalanx_client::unix_ms(SystemTime::now())
}

/// The tasks of a queue, newest first.
#[must_use]
pub fn read(annotations: &Annotations) -> Vec<MoveTask> {
    annotations.get(ANNOTATION).and_then(|tasks| serde_json::from_slice(tasks).ok()).unwrap_or_default()
}

/// The task with this id, if it is active.
#[must_use]
pub fn find_active(annotations: &Annotations, id: &str) -> Option<MoveTask> {
    read(annotations).into_iter().find(|task| task.id == id && task.is_active())
}

/// Adds a task, or replaces the one with its id.
pub fn write(annotations: &mut Annotations, task: &MoveTask) {
    let mut tasks = read(annotations);
    match tasks.iter_mut().find(|known| known.id == task.id) {
        Some(known) => *known = task.clone(),
        None => tasks.insert(0, task.clone()),
    }
    tasks.truncate(REMEMBERED_MAX);
    let text = serde_json::to_vec(&tasks).expect("texts and numbers become JSON");
    annotations.insert(ANNOTATION.to_owned(), text.into());
}

#[cfg(test)]
mod tests {
    use super::*;

    fn task(id: &str) -> MoveTask {
        MoveTask {
            id: id.into(),
            status: Status::Running,
            destination: None,
            rate: None,
            moved: 0,
            total: 5,
            started_ms: 0,
            noted_ms: 0,
            failure: None,
        }
    }

    #[test]
    fn a_queue_remembers_its_last_tasks_and_only_an_active_one_can_be_silent() {
        let mut annotations = Annotations::new();
        for id in 0..12 {
            write(&mut annotations, &task(&id.to_string()));
        }
        write(&mut annotations, &MoveTask { status: Status::Completed, ..task("11") });
        let tasks = read(&annotations);
        assert_eq!((tasks.len(), tasks[0].id.as_str(), tasks[0].status), (10, "11", Status::Completed));
        assert!(!tasks[1].is_silent(SILENCE_MAX_MS) && tasks[1].is_silent(SILENCE_MAX_MS + 1));
        assert!(!tasks[0].is_silent(u64::MAX));
    }
}
