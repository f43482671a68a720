//! An operator who makes backups while the faults strike. The last one is restored at the end of the run.

use std::sync::atomic::Ordering::Relaxed;

use futures::TryStreamExt as _;
use phalanx_client::Error;

use super::{Actor, Phase};
use crate::determinism;

/// A backup that was written to its end. Times are simulated, µs.
pub struct Backup {
    pub bytes: Vec<u8>,
    pub began_us: u64,
    pub ended_us: u64,
}

/// Goes on after the faults until it has one, so a cluster that makes none keeps the run from ending.
pub(super) async fn run(mut actor: Actor) {
    let mut has_one = false;
    actor.pause(500..3_000).await;
    while actor.shared.phase() == Phase::Work || !has_one && actor.shared.phase() == Phase::Drain {
        match make(&mut actor).await {
            // One from after the faults would show less.
            Ok(_) if has_one && actor.shared.phase() != Phase::Work => {}
            Ok(backup) => {
                if let Err(error) = phalanx_server::backup::verify(&backup.bytes[..]) {
                    panic!("a complete backup does not verify: {error}");
                }
                *actor.shared.backup.lock() = Some(backup);
                has_one = true;
            }
            Err(error) => crate::trace::record(&format!("a backup: {error}")),
        }
        actor.pause(300..1_500).await;
    }
    actor.shared.sending.fetch_sub(1, Relaxed);
}

async fn make(actor: &mut Actor) -> Result<Backup, Error> {
    let began_us = determinism::now_ns() / 1_000;
    let (mut chunks, mut bytes) = (actor.client.admin().create_backup().await?, Vec::new());
    while let Some(chunk) = chunks.try_next().await? {
        bytes.extend_from_slice(&chunk);
        // The longer it takes, the more happens meanwhile.
        actor.pause(0..20).await;
    }
    Ok(Backup { bytes, began_us, ended_us: determinism::now_ns() / 1_000 })
}
