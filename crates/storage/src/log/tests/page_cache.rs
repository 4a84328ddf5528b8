//! Which work drops a file from the kernel's cache, and which leaves it there.

use super::*;
use crate::scrub::Scrub;

/// Opens the log. From then on, whatever would drop a file with this in its path from the cache fails, and is counted.
fn guarding(disk: &MemoryDisk, path_contains: &str) -> (FaultyDisk, Log) {
    let faulty = FaultyDisk::new(Arc::new(disk.clone()), 1);
    let (log, _) = Log::open(Arc::new(faulty.clone()), options()).unwrap();
    faulty.arm(Fault {
        operation: Operation::Open,
        path_contains: path_contains.to_owned(),
        after: 0,
        times: u64::MAX,
        kind: FaultKind::InputOutput,
    });
    (faulty, log)
}

#[test]
fn reader_of_a_body_leaves_its_file_cached_and_a_scrub_asks_the_device() {
    let disk = MemoryDisk::new();
    open(&disk).0.bodies().write(1, &[1], |index| Ok::<_, BodyError>(Some(body(1, index, 1)))).unwrap();
    let (faulty, log) = guarding(&disk, "bodies/");
    assert_eq!(log.reader().body(1, 1).unwrap(), Some(body(1, 1, 1)));
    assert_eq!(faulty.injected(), 0);
    let mut scrub = Scrub::new(log.reader());
    while let Ok(Some(_)) = scrub.step() {}
    assert_eq!(faulty.injected(), 1);
}

#[test]
fn spare_stays_cached_when_it_becomes_a_segment() {
    let disk = MemoryDisk::new();
    let (faulty, mut log) = guarding(&disk, "spare");
    append_entries(&mut log, 1, 1, 100);
    assert!(disk.files().iter().any(|(path, _)| *path == segment_path(3)));
    assert_eq!(faulty.injected(), 0);
}
