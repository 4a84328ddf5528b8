//! What memory the process may take, what it takes, and how short it is.
//!
//! Owns: [`Memory`] and finding the limit that the system sets. Does not: free anything, or
//! decide what is refused; `quorate_node::client` does, by [`Pressure`].
//! Invariants: pressure comes at one limit and goes at a lower one, so that it does not come and go with each look. What cannot
//! be found out is no trouble.
//! Limits: `MEMORY_HIGH_PERCENT`, `MEMORY_FULL_PERCENT`, `MEMORY_MARGIN_PERCENT`, `MEMORY_LOOK_EVERY`.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU8, AtomicU64, Ordering};
use std::time::Duration;

use quorate_node::client::Pressure;

use crate::limits::{
    CLIENT_OUTPUT_BYTES_MAX, CLIENT_OUTPUT_BYTES_MIN, MEMORY_FULL_PERCENT, MEMORY_GROWTH_BYTES_PER_MS,
    MEMORY_HIGH_PERCENT, MEMORY_LOOK_EVERY, MEMORY_LOOK_SELDOM, MEMORY_MARGIN_PERCENT, MEMORY_SPARE_PERCENT,
};

/// The figures of the last look.
#[derive(Default)]
pub struct Memory {
    /// Bytes that the process may take; 0 while that is not known.
    budget_bytes: u64,
    used_bytes: AtomicU64,
    /// As [`number_of`] counts.
    pressure: AtomicU8,
}

/// The value of the pressure gauge.
pub fn number_of(pressure: Pressure) -> u8 {
    match pressure {
        Pressure::None => 0,
        Pressure::High => 1,
        Pressure::Full => 2,
    }
}

impl Memory {
    /// With so many bytes that the process may take; `None` when that is not known.
    pub fn new(budget_bytes: Option<u64>) -> Memory {
        Memory { budget_bytes: budget_bytes.unwrap_or(0), ..Memory::default() }
    }

    /// How short it is.
    pub fn pressure(&self) -> Pressure {
        match self.pressure.load(Ordering::Relaxed) {
            0 => Pressure::None,
            1 => Pressure::High,
            _ => Pressure::Full,
        }
    }

    /// Bytes that the process may take; 0 when that is not known.
    pub fn budget_bytes(&self) -> u64 {
        self.budget_bytes
    }

    /// Bytes that it took at the last look.
    pub fn used_bytes(&self) -> u64 {
        self.used_bytes.load(Ordering::Relaxed)
    }

    /// Bytes that a buffer may take beyond its share.
    pub fn spare_bytes(&self) -> usize {
        let spare = (self.budget_bytes / 100 * MEMORY_SPARE_PERCENT).saturating_sub(self.used_bytes());
        usize::try_from(spare).ok().filter(|_| self.budget_bytes > 0).unwrap_or(usize::MAX)
    }

    /// Bytes of direct deliveries that each of so many connections may copy into its output. In their mailboxes, they share one copy.
    pub fn output_bytes(&self, connections: u64) -> usize {
        let connections = usize::try_from(connections.max(1)).unwrap_or(usize::MAX);
        (self.spare_bytes() / connections).clamp(CLIENT_OUTPUT_BYTES_MIN, CLIENT_OUTPUT_BYTES_MAX)
    }

    /// How long memory cannot become short.
    pub fn next_look(&self) -> Duration {
        let room = (self.budget_bytes / 100 * MEMORY_HIGH_PERCENT).saturating_sub(self.used_bytes());
        Duration::from_millis(room / MEMORY_GROWTH_BYTES_PER_MS).clamp(MEMORY_LOOK_EVERY, MEMORY_LOOK_SELDOM)
    }

    /// Why no client is let in; `None` while they are.
    pub fn trouble(&self) -> Option<String> {
        (self.pressure() == Pressure::Full).then(|| {
            let (used, budget) = (self.used_bytes() >> 20, self.budget_bytes >> 20);
            format!(
                "{used} of {budget} MiB of memory are in use, more than {MEMORY_FULL_PERCENT} %: clients are refused"
            )
        })
    }

    /// So many bytes are in use.
    pub fn note(&self, used_bytes: u64) {
        let before = self.pressure();
        let over = |percent: u64| {
            used_bytes.saturating_mul(100) >= self.budget_bytes.saturating_mul(percent)
                && self.budget_bytes > 0
        };
        let stays = |pressure: Pressure, percent: u64| {
            over(percent) || (before >= pressure && over(percent - MEMORY_MARGIN_PERCENT))
        };
        let pressure = if stays(Pressure::Full, MEMORY_FULL_PERCENT) {
            Pressure::Full
        } else if stays(Pressure::High, MEMORY_HIGH_PERCENT) {
            Pressure::High
        } else {
            Pressure::None
        };
        self.used_bytes.store(used_bytes, Ordering::Relaxed);
        self.pressure.store(number_of(pressure), Ordering::Relaxed);
    }
}

/// Memory of this process that is in the machine's.
pub fn resident_bytes() -> Option<u64> {
    // Kept open: this is read up to twenty times a second, and also when no descriptor is left.
    static STATM: OnceLock<File> = OnceLock::new();
    let open = || File::open("/proc/self/statm").ok().map(|file| STATM.get_or_init(|| file));
    let mut line = [0; 64];
    let length = STATM.get().or_else(open)?.read_at(&mut line, 0).ok()?;
    let pages: u64 = str::from_utf8(line.get(..length)?).ok()?.split(' ').nth(1)?.parse().ok()?;
    Some(pages.saturating_mul(rustix::param::page_size() as u64))
}

/// What version 1 of control groups shows for no limit begins about here: all that a number of pages can say.
const NO_LIMIT_BYTES: u64 = 1 << 62;

/// What the process may take by the system's word: the least of the limits of its control group and of those above, or the
/// memory of the machine when that is less. `None` when neither is known.
pub fn limit_of_system() -> Option<u64> {
    limit_below(Path::new("/"), machine_bytes())
}

/// Memory of the machine as the kernel says it without a file: `/proc` may be hidden from a service.
fn machine_bytes() -> Option<u64> {
    let info = rustix::system::sysinfo();
    Some(u64::from(info.mem_unit).saturating_mul(info.totalram)).filter(|bytes| *bytes > 0)
}

/// As [`limit_of_system`], with all files below `root`. `machine` counts where they do not say what memory the machine has.
fn limit_below(root: &Path, machine: Option<u64>) -> Option<u64> {
    let told = kilobytes(&root.join("proc/meminfo"), "MemTotal:").map(|found| found.saturating_mul(1024));
    let mut limit = told.or(machine);
    // Without a word on its groups, the process looks at those that a container sees as its own.
    let own = fs::read_to_string(root.join("proc/self/cgroup"));
    let own = own.unwrap_or_else(|_| "0::/\n1:memory:/\n".to_owned());
    for line in own.lines() {
        let mut fields = line.splitn(3, ':');
        let (Some(_), Some(controllers), Some(path)) = (fields.next(), fields.next(), fields.next()) else {
            continue;
        };
        let (mount, files): (_, &[&str]) = if controllers.is_empty() {
            ("sys/fs/cgroup", &["memory.max", "memory.high"])
        } else if controllers.split(',').any(|name| name == "memory") {
            ("sys/fs/cgroup/memory", &["memory.limit_in_bytes"])
        } else {
            continue;
        };
        // A container sees its own group as the root, whatever its path says.
        let mount = root.join(mount);
        let path = Path::new(path.trim_start_matches('/'));
        for group in path.ancestors() {
            for file in files {
                let text = fs::read_to_string(mount.join(group).join(file)).unwrap_or_default();
                let found = text.trim().parse::<u64>().ok().filter(|found| *found < NO_LIMIT_BYTES);
                limit = limit.into_iter().chain(found).min();
            }
        }
    }
    limit
}

fn kilobytes(file: &Path, key: &str) -> Option<u64> {
    let text = fs::read_to_string(file).ok()?;
    let line = text.lines().find_map(|line| line.strip_prefix(key))?;
    line.trim().trim_end_matches("kB").trim().parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::TestFolder;

    #[test]
    fn connections_divide_the_spare_memory() {
        for (budget_mb, used_mb, connections, expected) in [
            (Some(300), 50, 2000, 50_000),
            (Some(300), 50, 0, CLIENT_OUTPUT_BYTES_MAX),
            (Some(300), 200, 1, CLIENT_OUTPUT_BYTES_MIN),
            (None, 200, 2000, CLIENT_OUTPUT_BYTES_MAX),
        ] {
            let memory = Memory::new(budget_mb.map(|mb| mb * 1_000_000));
            memory.note(used_mb * 1_000_000);
            assert_eq!(memory.output_bytes(connections), expected);
        }
    }

    #[test]
    fn memory_is_looked_at_more_often_the_less_is_left() {
        let memory = Memory::new(Some(10 << 30));
        let looks = [0, 7 << 30, 9 << 30].map(|used| {
            memory.note(used);
            memory.next_look()
        });
        assert_eq!(looks, [MEMORY_LOOK_SELDOM, Duration::from_millis(127), MEMORY_LOOK_EVERY]);
    }

    #[test]
    fn pressure_comes_at_one_limit_and_goes_at_a_lower_one() {
        use Pressure::{Full, High, None};
        let memory = Memory::new(Some(1000));
        let look = |used: u64| {
            memory.note(used);
            memory.pressure()
        };
        let seen = [799, 800, 760, 749, 750, 899, 900, 850, 849, 760, 749, 2000, 0].map(look);
        assert_eq!(seen, [None, High, High, None, None, High, Full, Full, High, High, None, Full, None]);
        assert_eq!(memory.trouble(), Option::None);
        memory.note(950);
        assert!(memory.trouble().is_some_and(|text| text.contains("90 %")));
        let unknown = Memory::new(Option::None);
        unknown.note(u64::MAX);
        assert_eq!(unknown.pressure(), None, "what is not known is no trouble");
    }

    #[test]
    fn limit_is_the_least_of_the_machine_and_of_the_groups_up_to_the_root() {
        const MIB: u64 = 1 << 20;
        let folder = TestFolder::new();
        let write = |path: &str, text: &str| {
            let path = folder.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        };
        let limit = || limit_below(folder.path(), None).map(|bytes| bytes / MIB);
        assert_eq!(limit(), None);
        write("sys/fs/cgroup/memory/memory.limit_in_bytes", "9223372036854771712\n");
        assert_eq!(limit(), None, "no limit");
        assert_eq!(limit_below(folder.path(), Some(900 * MIB)), Some(900 * MIB), "without any file of /proc");
        write("sys/fs/cgroup/memory.max", "734003200\n");
        assert_eq!(limit(), Some(700), "of the group alone");
        write("sys/fs/cgroup/memory.max", "max\n");
        write("proc/meminfo", "MemFree: 7 kB\nMemTotal:       1048576 kB\n");
        assert_eq!(limit(), Some(1024), "no group");
        write("proc/self/cgroup", "5:devices:/x\n4:cpu,memory:/a/b\n0::/c/d\n");
        write("sys/fs/cgroup/memory/a/b/memory.limit_in_bytes", "9223372036854771712\n");
        assert_eq!(limit(), Some(1024), "without a limit of its own");
        write("sys/fs/cgroup/memory/a/memory.limit_in_bytes", "838860800\n");
        assert_eq!(limit(), Some(800), "of the group above");
        write("sys/fs/cgroup/c/d/memory.max", "max\n");
        write("sys/fs/cgroup/c/d/memory.high", "629145600\n");
        assert_eq!(limit(), Some(600));
        write("sys/fs/cgroup/memory.max", "268435456\n");
        assert_eq!(limit(), Some(256), "as a container sees it");
        write("proc/self/cgroup", "");
        assert_eq!(limit(), Some(1024));
    }

    #[test]
    fn process_has_memory_and_a_limit() {
        assert!(resident_bytes().unwrap() > 1_000_000);
        assert!(limit_of_system().unwrap() > resident_bytes().unwrap());
        let told = kilobytes(Path::new("/proc/meminfo"), "MemTotal:").unwrap() * 1024;
        assert_eq!(machine_bytes(), Some(told), "both ways to ask");
    }
}
