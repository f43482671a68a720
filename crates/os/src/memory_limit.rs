//! How much memory this process may use: the lowest limit of its control groups, or the machine's memory.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The limits of a control group. Version 2 throttles a process at `memory.high`, and kills it at
/// `memory.max`. Version 1 has `memory.limit_in_bytes`.
const LIMIT_FILES: [&str; 3] = ["memory.max", "memory.high", "memory.limit_in_bytes"];
/// Version 1 writes "no limit" as a number above this, bytes.
const UNLIMITED_BYTES: u64 = 1 << 62;

/// The memory that this process may use, in bytes, or `None` if the system does not report it.
#[must_use]
pub fn memory_limit_bytes() -> Option<u64> {
    if cfg!(target_os = "macos") {
        let output = Command::new("/usr/sbin/sysctl").args(["-n", "hw.memsize"]).output().ok()?;
        return str::from_utf8(&output.stdout).ok()?.trim().parse().ok();
    }
    linux_limit_bytes(Path::new("/"))
}

fn linux_limit_bytes(root: &Path) -> Option<u64> {
    let groups = read(root.join("proc/self/cgroup"));
    let mounts = read(root.join("proc/self/mountinfo"));
    let limits = mounts.lines().filter_map(|mount| group_limit_bytes(root, mount, &groups));
    limits.chain(machine_bytes(root)).filter(|bytes| (1..UNLIMITED_BYTES).contains(bytes)).min()
}

/// The lowest limit of the process's group and its ancestors, if this line of `mountinfo` has them.
fn group_limit_bytes(root: &Path, mount: &str, groups: &str) -> Option<u64> {
    let (place, file_system) = mount.split_once(" - ")?;
    let has = |list: &str, name| list.split(',').any(|item| item == name);
    let controller = match file_system.split(' ').collect::<Vec<_>>()[..] {
        ["cgroup2", ..] => "",
        ["cgroup", _, options] if has(options, "memory") => "memory",
        _ => return None,
    };
    let mut groups = groups.lines().filter_map(|line| line.split_once(':')?.1.split_once(':'));
    let (_, group) = groups.find(|(controllers, _)| has(controllers, controller))?;
    // The names of systemd's units have backslashes, which only `mountinfo` escapes.
    let mut paths = place.split(' ').skip(3).map(|path| path.replace("\\040", " ").replace("\\134", "\\"));
    // A container often has only its own group mounted.
    let group = Path::new(group).strip_prefix(paths.next()?).ok()?;
    let mount_point = root.join(paths.next()?.trim_start_matches('/'));
    let files =
        group.ancestors().flat_map(|group| LIMIT_FILES.map(|name| mount_point.join(group).join(name)));
    // Version 1 also tells the limit of ancestors that are not mounted.
    let inherited = number_after("hierarchical_memory_limit", mount_point.join(group).join("memory.stat"));
    files.filter_map(|file| read(file).trim().parse().ok()).chain(inherited).min()
}

fn machine_bytes(root: &Path) -> Option<u64> {
    let total_bytes = |dir: PathBuf| Some(number_after("MemTotal:", dir.join("meminfo"))? * 1024);
    // systemd's `ProcSubset=pid` hides `/proc/meminfo`.
    total_bytes(root.join("proc")).or_else(|| {
        let numa_nodes = fs::read_dir(root.join("sys/devices/system/node")).ok()?;
        Some(numa_nodes.flatten().filter_map(|node| total_bytes(node.path())).sum())
    })
}

fn number_after(label: &str, file: PathBuf) -> Option<u64> {
    read(file).split_whitespace().skip_while(|word| *word != label).nth(1)?.parse().ok()
}

fn read(file: PathBuf) -> String {
    fs::read_to_string(file).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    const MACHINE: (&str, &str) = ("proc/meminfo", "MemTotal:  8 kB\nMemFree:  1 kB\n");
    const VERSION_1: &str = "40 36 0:36 /docker/a\\134x2db /cg rw - cgroup cgroup rw,cpu,memory";
    const VERSION_2: &str = "46 36 0:42 / /cg rw shared:9 - cgroup2 cgroup2 rw";

    fn limit(mount: &str, groups: &str, files: &[(&str, &str)]) -> Option<u64> {
        let root = tempfile::tempdir().unwrap();
        for (name, text) in [("proc/self/mountinfo", mount), ("proc/self/cgroup", groups)].iter().chain(files)
        {
            let path = root.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        linux_limit_bytes(root.path())
    }

    #[test]
    fn version_2_gives_the_lowest_limit_of_a_group_and_its_ancestors() {
        assert_eq!(limit(VERSION_2, "0::/", &[MACHINE, ("cg/memory.max", "500\n")]), Some(500));
        let files = [
            ("cg/a.slice/b.service/memory.max", "max\n"),
            ("cg/a.slice/memory.max", "700\n"),
            ("cg/a.slice/memory.high", "600\n"),
            ("cg/other/memory.max", "1\n"),
        ];
        assert_eq!(limit(VERSION_2, "1:cpu:/other\n0::/a.slice/b.service", &files), Some(600));
    }

    #[test]
    fn version_1_is_found_below_a_mounted_group_and_inherits_from_hidden_ones() {
        let groups = "4:cpu,memory:/docker/a\\x2db/c\n0::/";
        let own = ("cg/c/memory.limit_in_bytes", "900\n");
        assert_eq!(limit(VERSION_1, groups, &[MACHINE, own]), Some(900));
        let inherited = ("cg/c/memory.stat", "rss 1\nhierarchical_memory_limit 800\n");
        assert_eq!(limit(VERSION_1, groups, &[own, inherited]), Some(800));
        assert_eq!(limit(VERSION_1, groups, &[(own.0, "9223372036854771712\n")]), None);
    }

    #[test]
    fn the_machine_counts_if_it_has_less_even_where_systemd_hides_its_file() {
        assert_eq!(limit(VERSION_2, "0::/", &[MACHINE, ("cg/memory.max", "9000\n")]), Some(8192));
        let numa_nodes = [
            ("sys/devices/system/node/node0/meminfo", "Node 0 MemTotal: 1 kB\n"),
            ("sys/devices/system/node/node1/meminfo", "Node 1 MemTotal: 2 kB\n"),
        ];
        assert_eq!(limit("", "", &numa_nodes), Some(3072));
    }
}
