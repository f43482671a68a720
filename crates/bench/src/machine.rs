//! Measures the CPU time and memory of a run, from `/proc`: of the servers, of this process, and of
//! everything else.

pub use phalanx_os::process::has_figures;

use std::collections::BTreeMap;

use phalanx_os::process::{
    CpuTicks, TICKS_PER_SECOND, descendants, is_running, process_ticks, resident_peak_kib,
};

/// Resources that the servers, this process and everything else used during a measurement.
#[derive(Clone, Copy, Debug, Default)]
pub struct ResourceUsage {
    /// User and system time of the servers, seconds.
    pub server_cpu_seconds: f64,
    /// User and system time of this process, seconds.
    pub own_cpu_seconds: f64,
    /// Share of the machine's CPU time, over all cores, that neither of them used: other programs, and other
    /// virtual machines on the same host. Percent.
    pub other_percent: f64,
    /// Peak resident memory of the servers, summed up, MB.
    pub server_peak_mb: f64,
    /// Server processes that ended unexpectedly.
    pub ended: usize,
}

/// Measures the processes of a run.
#[derive(Debug)]
pub struct ResourceMonitor {
    roots: Vec<u32>,
    start_ticks: BTreeMap<u32, u64>,
    latest: BTreeMap<u32, u64>,
    peaks_kib: BTreeMap<u32, u64>,
    machine_start: CpuTicks,
    own_start_ticks: u64,
}

impl ResourceMonitor {
    /// Starts to measure `roots` and all their descendants.
    pub fn start(roots: Vec<u32>) -> Self {
        let mut monitor = Self {
            roots,
            start_ticks: BTreeMap::new(),
            latest: BTreeMap::new(),
            peaks_kib: BTreeMap::new(),
            machine_start: CpuTicks::of_machine(),
            own_start_ticks: process_ticks(std::process::id()).unwrap_or(0),
        };
        monitor.sample();
        monitor.start_ticks = monitor.latest.clone();
        monitor
    }

    /// Reads the current figures of all processes. Must be called before one is killed, because its figures
    /// disappear with it.
    pub fn sample(&mut self) {
        for pid in descendants(&self.roots) {
            if let Some(ticks) = process_ticks(pid) {
                self.latest.insert(pid, ticks);
            }
            if let Some(kib) = resident_peak_kib(pid) {
                self.peaks_kib.insert(pid, kib);
            }
        }
    }

    /// Marks a process that will be killed on purpose, so that its end does not count as a failure.
    pub fn expect_exit(&mut self, pid: u32) {
        self.sample();
        self.roots.retain(|root| *root != pid);
    }

    /// Returns the resources used since the start.
    pub fn finish(&mut self) -> ResourceUsage {
        self.sample();
        let used =
            |(pid, ticks): (&u32, &u64)| ticks.saturating_sub(*self.start_ticks.get(pid).unwrap_or(&0));
        let servers: u64 = self.latest.iter().map(used).sum();
        let own = process_ticks(std::process::id()).unwrap_or(0).saturating_sub(self.own_start_ticks);
        let machine = CpuTicks::of_machine();
        let all = machine.all.saturating_sub(self.machine_start.all).max(1);
        let busy = machine.busy.saturating_sub(self.machine_start.busy);
        ResourceUsage {
            server_cpu_seconds: servers as f64 / TICKS_PER_SECOND,
            own_cpu_seconds: own as f64 / TICKS_PER_SECOND,
            other_percent: busy.saturating_sub(servers + own) as f64 / all as f64 * 100.0,
            server_peak_mb: self.peaks_kib.values().sum::<u64>() as f64 / 1024.0,
            ended: self.roots.iter().filter(|root| !is_running(**root)).count(),
        }
    }
}
