//! Fail points: named boundaries between the steps of each write, so that a test can end the process exactly
//! there.
//!
//! In production, each costs one virtual call that does nothing. Invariant: once an implementation of
//! [`crate::disk::Disk::hit_fail_point`] has returned an error, it must behave like a disk without power: a
//! real process would not live to see the error.

use std::fmt;

/// What is being persisted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum WriteKind {
    /// A batch of the log with entries in it.
    Append,
    /// A batch of the log with a vote in it.
    Vote,
    /// A batch of the log with a truncation in it.
    Truncate,
    /// A batch of the log with a purge in it.
    Purge,
    /// A WAL batch that saves the number of a checkpoint.
    Note,
    /// The head of a new WAL segment, which also frees the segments that are not needed any more.
    Recycle,
    /// The creation of a segment file.
    Make,
    /// A committed entry that is applied to the state machine.
    Apply,
    /// A checkpoint: its rows and its manifest, one batch.
    Checkpoint,
    /// The rows of a received snapshot, which are written to a new generation.
    Install,
    /// The manifest that switches the replica to a received snapshot's generation.
    Flip,
}

/// How far a write has got.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum WriteStep {
    /// Nothing of it is written.
    Before,
    /// It is written but not durable.
    Written,
    /// It is durable but not yet acknowledged.
    Durable,
}

/// One boundary: a write, and how far it has got.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct FailPoint {
    /// What is being persisted.
    pub write_kind: WriteKind,
    /// How far it has got.
    pub step: WriteStep,
}

impl FailPoint {
    /// The fail point at `step` of a write of this kind.
    #[must_use]
    pub const fn new(write_kind: WriteKind, step: WriteStep) -> Self {
        Self { write_kind, step }
    }

    /// All fail points.
    #[must_use]
    pub fn all() -> Vec<Self> {
        use WriteKind::{
            Append, Apply, Checkpoint, Flip, Install, Make, Note, Purge, Recycle, Truncate, Vote,
        };
        let mut all = Vec::new();
        for write_kind in
            [Append, Vote, Truncate, Purge, Note, Recycle, Make, Apply, Checkpoint, Install, Flip]
        {
            let steps: &[WriteStep] = match write_kind {
                Append | Vote | Truncate | Purge | Note | Recycle | Checkpoint | Flip => {
                    &[WriteStep::Before, WriteStep::Written, WriteStep::Durable]
                }
                // A segment file has no `Before`: it does not exist until the inventory names it. Installed
                // rows have no `Durable`: they are synced with their manifest. An applied entry has no
                // `Written`: the log holds it.
                Make => &[WriteStep::Written, WriteStep::Durable],
                Apply => &[WriteStep::Before, WriteStep::Durable],
                Install => &[WriteStep::Before, WriteStep::Written],
            };
            all.extend(steps.iter().map(|step| Self::new(write_kind, *step)));
        }
        all
    }
}

impl fmt::Display for FailPoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = format!("{:?}-{:?}", self.write_kind, self.step);
        f.write_str(&text.to_lowercase())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn every_boundary_has_a_name_of_its_own() {
        let all = FailPoint::all();
        let names: BTreeSet<String> = all.iter().map(ToString::to_string).collect();
        assert_eq!(names.len(), all.len());
        assert!(names.contains("append-before"), "{names:?}");
    }
}
