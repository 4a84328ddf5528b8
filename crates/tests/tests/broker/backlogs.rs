//! Sessions return to interleaved backlogs that outgrow the cache. See: docs/decisions/0107-messages-are-read-by-blocks.md.

use std::os::unix::fs::FileExt;

use quorate_tests::Cluster;
use quorate_tests::raw::{Connect, Packet, Raw, publish_bytes};

const SESSIONS: u8 = 96;
const MESSAGES: u8 = 40;
const PAYLOAD_BYTES: usize = 2000;
/// The round whose messages are damaged, and how all payloads begin.
const DAMAGED: u8 = 3;
const MARK: &[u8] = b"order:";

fn session(number: u8) -> Connect {
    Connect::durable(&format!("pump-{number}"))
}

fn payload(number: u8, round: u8) -> Vec<u8> {
    MARK.iter().copied().chain([round, number].into_iter().cycle()).take(PAYLOAD_BYTES).collect()
}

fn queue_backlogs(cluster: &Cluster) {
    let port = cluster.node(0).mqtt_port;
    for number in 0..SESSIONS {
        let (mut raw, _) = Raw::connect(port, &session(number)).unwrap();
        raw.subscribe(&format!("orders/{number}")).unwrap();
        raw.disconnect().unwrap();
    }
    let (mut writer, _) = Raw::connect(port, &Connect::transient("writer")).unwrap();
    for round in 0..MESSAGES {
        let publish = |number: u8| {
            publish_bytes(
                &format!("orders/{number}"),
                &payload(number, round),
                false,
                Some(u16::from(number) + 1),
            )
        };
        writer.send(&(0..SESSIONS).flat_map(publish).collect::<Vec<u8>>()).unwrap();
        for _ in 0..SESSIONS {
            assert!(matches!(writer.read().unwrap(), Some(Packet::Puback { reason: 0, .. })));
        }
    }
}

fn drain(cluster: &Cluster, number: u8) {
    let (mut raw, _) = Raw::connect(cluster.node(1).mqtt_port, &session(number)).unwrap();
    for round in 0..MESSAGES {
        assert!(
            raw.receive().unwrap().payload == payload(number, round),
            "message {round} of session {number}"
        );
    }
    raw.disconnect().unwrap();
}

/// Changes a byte in each payload of one round, under the running node.
fn damage_round(cluster: &Cluster, place: usize) {
    let path = cluster.folder().join(&cluster.node(place).name).join("data/log/segment-0000000001");
    let (content, start) = (std::fs::read(&path).unwrap(), [MARK, &[DAMAGED]].concat());
    let file = std::fs::OpenOptions::new().write(true).open(path).unwrap();
    let written = content.windows(start.len()).zip(0_u64..).filter(|(bytes, _)| *bytes == start);
    let offsets: Vec<u64> = written.map(|(_, offset)| offset).take(SESSIONS.into()).collect();
    assert_eq!(offsets.len(), usize::from(SESSIONS));
    offsets.into_iter().for_each(|offset| file.write_all_at(&[0xFF], offset + 100).unwrap());
}

#[test]
fn messages_are_whole_although_their_entries_were_damaged_after_the_first_read() {
    let mut cluster = Cluster::start("backlogs", 3).unwrap();
    queue_backlogs(&cluster);
    // After a restart, no entry is in memory.
    cluster.kill_all().unwrap();
    for place in 0..3 {
        cluster.configure(place, |text| text + "\n[storage]\nbody_cache_bytes = \"1MiB\"\n").unwrap();
        cluster.restart(place).unwrap();
    }
    (0..3).for_each(|place| cluster.wait_ready(place).unwrap());
    cluster.wait_settled().unwrap();

    (0..SESSIONS).step_by(2).for_each(|number| drain(&cluster, number));
    damage_round(&cluster, 0);
    (1..SESSIONS).step_by(2).for_each(|number| drain(&cluster, number));
    assert!(cluster.runs(0), "it has mended what it read");
}
