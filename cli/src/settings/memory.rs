//! The memory that the system allows this process: by its control groups and its resource limits.

use std::path::Path;
use std::sync::LazyLock;

/// A larger value is the kernel's way to say that there is no limit.
const UNLIMITED: u64 = 1 << 60;

/// The limit at the start of the process. A reload must not change settings that need a restart.
pub(super) fn limit() -> Option<usize> {
    static LIMIT: LazyLock<Option<u64>> = LazyLock::new(|| {
        let groups = std::fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
        let of_groups = of_groups(&groups, Path::new("/sys/fs/cgroup"));
        of_groups.into_iter().chain(of_resources()).min()
    });
    LIMIT.and_then(|bytes| usize::try_from(bytes).ok())
}

/// The lowest limit of these groups and their parents. A container sees its own group as the root.
fn of_groups(groups: &str, mount: &Path) -> Option<u64> {
    let mut files = Vec::new();
    for line in groups.lines() {
        let [_, controllers, group] = line.splitn(3, ':').collect::<Vec<_>>()[..] else {
            continue;
        };
        let names: &[&str] = match controllers {
            "" => &["memory.max", "memory.high"],
            _ if controllers.split(',').any(|it| it == "memory") => &["memory.limit_in_bytes"],
            _ => &[],
        };
        for group in Path::new(group.trim_start_matches('/')).ancestors() {
            let folder = mount.join(controllers).join(group);
            files.extend(names.iter().map(|name| folder.join(name)));
        }
    }

    let read = |file| std::fs::read_to_string(file).ok()?.trim().parse().ok();
    files
        .into_iter()
        .filter_map(read)
        .filter(|bytes| *bytes < UNLIMITED)
        .min()
}

#[cfg(unix)]
fn of_resources() -> Option<u64> {
    use rustix::process::{Resource, getrlimit};
    // The allocator reserves much more address space than it uses.
    let space = getrlimit(Resource::As).current.map(|bytes| bytes / 2);
    getrlimit(Resource::Data)
        .current
        .into_iter()
        .chain(space)
        .filter(|bytes| *bytes < UNLIMITED)
        .min()
}

#[cfg(not(unix))]
fn of_resources() -> Option<u64> {
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lowest_limit_of_a_group_and_its_parents_counts() {
        let mount = tempfile::tempdir().unwrap();
        for (file, text) in [
            ("pod/node/memory.max", "max\n"),
            ("pod/memory.max", "500\n"),
            ("service/memory.max", "900\n"),
            ("service/memory.high", "700\n"),
            ("memory/memory.limit_in_bytes", "300\n"),
            (
                "cpu,memory/free/memory.limit_in_bytes",
                "9223372036854771712\n",
            ),
        ] {
            let file = mount.path().join(file);
            std::fs::create_dir_all(file.parent().unwrap()).unwrap();
            std::fs::write(file, text).unwrap();
        }
        for (groups, limit) in [
            ("0::/pod/node\n", Some(500)),
            ("0::/service\n", Some(700)),
            ("5:cpu:/a\n4:memory:/docker/not-mounted\n0::/\n", Some(300)),
            ("4:cpu,memory:/free\n", None),
            ("", None),
        ] {
            assert_eq!(of_groups(groups, mount.path()), limit, "{groups}");
        }
    }
}
