//! Reads the CPU time and memory of processes from `/proc`. Where [`has_figures`] is false, no process is
//! found.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use crate::system;

/// Clock ticks per second in `/proc`; always 100 on Linux.
pub const TICKS_PER_SECOND: f64 = 100.0;

/// Clock ticks of all cores since the machine was started.
#[derive(Clone, Copy, Debug, Default)]
pub struct CpuTicks {
    /// All ticks.
    pub all: u64,
    /// Ticks in which a process ran, here or in another virtual machine of the same host. Interrupts are not
    /// included: most of them are caused by the network packets and disk blocks of the run itself, and belong
    /// to no process.
    pub busy: u64,
}

impl CpuTicks {
    /// Reads the machine's current tick counts.
    pub fn of_machine() -> Self {
        Self::parse(&read("stat").unwrap_or_default()).unwrap_or_default()
    }

    fn parse(stat: &str) -> Option<Self> {
        let fields = stat.lines().next()?.strip_prefix("cpu ")?.split_whitespace();
        let fields: Vec<u64> = fields.map_while(|field| field.parse().ok()).collect();
        // user nice system idle iowait irq softirq steal; guest time is in user time already.
        let [user, nice, system, _idle, _iowait, _irq, _softirq, steal] = fields.get(..8)?.try_into().ok()?;
        let all = fields[..8].iter().sum();
        Some(Self { all, busy: user + nice + system + steal })
    }
}

/// Whether this system has `/proc`, and so reports statistics of processes.
pub fn has_figures() -> bool {
    system().proc_dir().is_some()
}

fn read(name: &str) -> Option<String> {
    fs::read_to_string(system().proc_dir()?.join(name)).ok()
}

/// Parses the parent, and the sum of user and system time in ticks, from `/proc/PID/stat`.
fn parse_stat(stat: &str) -> Option<(u32, u64)> {
    // The command's name, in parentheses, may contain any character. After it, the parent is field 2, and the
    // times are fields 12 and 13.
    let fields: Vec<&str> = stat.rsplit_once(')')?.1.split_whitespace().collect();
    let times = fields.get(11..13)?.iter().map(|field| field.parse::<u64>().ok());
    Some((fields.get(1)?.parse().ok()?, times.sum::<Option<u64>>()?))
}

/// User and system time that a process has used, ticks.
pub fn process_ticks(pid: u32) -> Option<u64> {
    Some(parse_stat(&read(&format!("{pid}/stat"))?)?.1)
}

/// Whether a process with this id is running.
pub fn is_running(pid: u32) -> bool {
    let stat = read(&format!("{pid}/stat")).unwrap_or_default();
    // State Z: the process has ended, but its parent has not waited for it yet.
    stat.rsplit_once(')').is_some_and(|(_, rest)| !rest.trim_start().starts_with('Z'))
}

fn status_kib(pid: impl std::fmt::Display, field: &str) -> Option<u64> {
    let status = read(&format!("{pid}/status"))?;
    let line = status.lines().find_map(|line| line.strip_prefix(field)?.strip_prefix(':'))?;
    line.split_whitespace().next()?.parse().ok()
}

/// Peak resident memory of a process, KiB.
pub fn resident_peak_kib(pid: u32) -> Option<u64> {
    status_kib(pid, "VmHWM")
}

/// Resident memory of this process, bytes.
pub fn resident_bytes() -> Option<u64> {
    Some(status_kib("self", "VmRSS")? * 1024)
}

/// Resident memory of a process, KiB.
pub fn resident_kib(pid: u32) -> Option<u64> {
    status_kib(pid, "VmRSS")
}

/// These processes and all their descendants.
pub fn descendants(roots: &[u32]) -> BTreeSet<u32> {
    let mut children: BTreeMap<u32, Vec<u32>> = BTreeMap::new();
    for entry in system().proc_dir().into_iter().flat_map(fs::read_dir).flatten().flatten() {
        let Some(pid) = entry.file_name().to_str().and_then(|name| name.parse::<u32>().ok()) else {
            continue;
        };
        let stat = fs::read_to_string(entry.path().join("stat")).unwrap_or_default();
        if let Some((parent, _)) = parse_stat(&stat) {
            children.entry(parent).or_default().push(pid);
        }
    }
    let mut found = BTreeSet::new();
    let mut open = roots.to_vec();
    while let Some(pid) = open.pop() {
        if found.insert(pid) {
            open.extend(children.get(&pid).into_iter().flatten());
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_with_parentheses_and_spaces_does_not_shift_the_fields() {
        let stat = "77 (a) b (c) S 5 77 77 0 -1 4194560 1 2 3 4 100 20 3 1 20 0 1 0 1 1 1";
        assert_eq!(parse_stat(stat), Some((5, 120)));
    }

    #[test]
    fn waiting_and_interrupts_are_not_work_of_others() {
        let cpu = CpuTicks::parse("cpu  10 1 20 1000 50 7 8 4 3 0\ncpu0 1 1\n").unwrap();
        assert_eq!((cpu.all, cpu.busy), (1100, 35));
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn this_process_descends_from_its_parent() {
        let own = std::process::id();
        let (parent, _) = parse_stat(&fs::read_to_string("/proc/self/stat").unwrap()).unwrap();
        assert!(descendants(&[parent]).contains(&own));
        assert!(is_running(own) && resident_kib(own).unwrap() <= resident_peak_kib(own).unwrap());
    }
}
