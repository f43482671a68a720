//! Measures how long the disk takes to make 4 KiB durable.

use std::fs::OpenOptions;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::time::Instant;

use phalanx_bench::load::Latencies;
use serde::{Deserialize, Serialize};

use crate::{Error, limits};

/// Latency of an `fdatasync`, ms.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct SyncLatency {
    /// The median.
    pub p50_ms: f64,
    /// The 99th percentile.
    pub p99_ms: f64,
}

/// Overwrites a block of a file in `dir` and syncs it, [`limits::PROBES`] times.
///
/// # Errors
/// When the file cannot be written.
pub fn measure_sync_latency(dir: &Path) -> Result<SyncLatency, Error> {
    let path = dir.join("probe");
    let timed = || -> std::io::Result<Latencies> {
        let file = OpenOptions::new().create(true).truncate(true).write(true).open(&path)?;
        let block = vec![b'.'; limits::PROBE_BYTES];
        // The blocks are written once before, so that the measurement neither allocates blocks nor changes
        // the length.
        for place in 0..limits::PROBES {
            file.write_all_at(&block, (place * limits::PROBE_BYTES) as u64)?;
        }
        file.sync_all()?;
        let mut latencies = Latencies::default();
        for place in 0..limits::PROBES {
            let begin = Instant::now();
            file.write_all_at(&block, (place * limits::PROBE_BYTES) as u64)?;
            file.sync_data()?;
            latencies.record(begin.elapsed());
        }
        std::fs::remove_file(&path)?;
        Ok(latencies)
    };
    let latencies = timed().map_err(Error::file(&path))?;
    Ok(SyncLatency {
        p50_ms: latencies.ms(0.5).unwrap_or_default(),
        p99_ms: latencies.ms(0.99).unwrap_or_default(),
    })
}
