//! Deadlines.

use core::time::Duration;

use quorate_codec::{Connect, Packet, ProtocolVersion, PublishQoS, ReasonCode};

use crate::limits::{LATE_MAX, LOOK_AGAIN, OUTPUT_DEADLINE, SERVER_KEEP_ALIVE_S};
use crate::testing::{ALL, Pair, check_told, connect, id, publish, token};
use crate::{Accept, CloseCause, Config, Reading, Timer};

use ProtocolVersion::{V5, V311};

/// How long a client may be silent, asking for this Keep Alive; `None`: for ever.
fn check_silence(version: ProtocolVersion, asked_s: u16, config: &Config, expect: Option<Duration>) {
    let mut pair = Pair::open(config.clone(), Connect { keep_alive_s: asked_s, ..connect(version) });
    let Some(silence) = expect else {
        assert_eq!(pair.connection.poll_timeout(), None, "{version:?} {asked_s}");
        return;
    };
    assert_eq!(pair.connection.poll_timeout(), Some(pair.now + silence), "{version:?} {asked_s}");
    pair.pass(silence - Duration::from_millis(1));
    pair.send(&Packet::PingReq);
    assert!(matches!(pair.received()[..], [Packet::PingResp])); // [MQTT-3.12.4-1]
    pair.pass(silence - Duration::from_millis(1));
    assert!(!pair.connection.is_closed());
    pair.pass(Duration::from_millis(1));
    assert_eq!(pair.connection.close_cause(), Some(CloseCause::Deadline(Timer::KeepAlive)));
    check_told(&mut pair, ReasonCode::KEEP_ALIVE_TIMEOUT);
}

#[test]
fn silence_of_one_and_a_half_keep_alives_closes() {
    // [MQTT-3.1.2-22]; 5.0 only: [MQTT-3.1.2-21]
    let seconds = |s| Some(Duration::from_secs(s));
    let default = Config::default();
    for version in ALL {
        check_silence(version, 60, &default, seconds(90));
    }
    check_silence(V311, 1, &default, Some(Duration::from_millis(1500)));
    check_silence(V5, 600, &default, seconds(900));
    let lowered = Config { keep_alive_max_s: 300, ..default.clone() };
    check_silence(V5, 301, &lowered, seconds(450));
    check_silence(V5, 300, &lowered, seconds(450));
    check_silence(V5, 0, &default, None);
    check_silence(V311, 301, &default, Some(Duration::from_millis(451_500)));
    check_silence(V311, 0, &default, None);
    check_silence(
        V5,
        u16::MAX,
        &Config { keep_alive_max_s: 0, ..default.clone() },
        Some(Duration::from_millis(98_302_500)),
    );
    check_silence(V5, 0, &Config { keep_alive_max_s: 0, ..default.clone() }, None);
    let reaping = Config { idle_deadline: Duration::from_secs(3600), ..default };
    check_silence(V311, 0, &reaping, seconds(3600));
}

#[test]
fn client_without_keep_alive_is_held_to_the_servers_once_it_pings() {
    let reaping = Config { idle_deadline: Duration::from_secs(86_400), ..Config::default() };
    let mut pair = Pair::new(reaping, V5);
    pair.send(&Packet::Connect(Box::new(Connect { keep_alive_s: 0, ..connect(V5) })));
    pair.events();
    pair.connection.accept(Accept::default(), pair.now);
    let received = pair.received();
    let [Packet::ConnAck(ack)] = &received[..] else { panic!("{received:?}") };
    assert_eq!(ack.properties.server_keep_alive_s, Some(SERVER_KEEP_ALIVE_S)); // [MQTT-3.1.2-21]
    pair.send(&publish(PublishQoS::AtMostOnce));
    pair.pass(Duration::from_secs(80_000));
    assert!(!pair.connection.is_closed(), "it does not heed it");
    pair.send(&Packet::PingReq);
    pair.pass(Duration::from_secs(449));
    assert!(!pair.connection.is_closed());
    pair.pass(Duration::from_secs(1));
    assert_eq!(pair.connection.close_cause(), Some(CloseCause::Deadline(Timer::KeepAlive)));
}

#[test]
fn connect_has_one_deadline_for_the_whole() {
    let mut pair = Pair::new(Config::default(), V5);
    assert_eq!(pair.connection.poll_timeout(), Some(pair.now + Duration::from_secs(5)));
    for byte in [0x10, 20, 0, 4] {
        pair.pass(Duration::from_secs(1));
        pair.send_bytes(&[byte]);
        assert!(!pair.connection.is_closed());
    }
    pair.pass(Duration::from_secs(1));
    assert!(pair.connection.is_closed());
    assert!(pair.received().is_empty(), "nobody has said who they are");
    assert_eq!(pair.connection.close_cause(), Some(CloseCause::Deadline(Timer::Connect)));
}

#[test]
fn packet_has_one_deadline_from_its_first_byte() {
    for version in ALL {
        let mut pair = Pair::open(Config::default(), connect(version));
        pair.send_bytes(&[0x30, 100]);
        pair.pass(Duration::from_secs(20));
        pair.send_bytes(&[0]);
        pair.pass(Duration::from_secs(10));
        assert_eq!(pair.connection.close_cause(), Some(CloseCause::Deadline(Timer::Packet)));
        check_told(&mut pair, ReasonCode::UNSPECIFIED_ERROR);
    }
}

#[test]
fn large_packet_has_longer_and_keeps_the_connection_alive_meanwhile() {
    let mut config = Config::default();
    config.limits.packet_bytes_max = 4 * 1024 * 1024;
    for version in ALL {
        let mut pair = Pair::open(config.clone(), Connect { keep_alive_s: 10, ..connect(version) });
        // 3 MiB and the fixed header: four times 30 s.
        pair.send_bytes(&[0x30]);
        pair.pass(Duration::from_secs(10));
        pair.send_bytes(&[0x80, 0x80, 0xc0, 0x01]);
        for _ in 0..10 {
            pair.pass(Duration::from_secs(10));
            pair.send_bytes(&[0]);
            assert!(!pair.connection.is_closed(), "{version:?}");
        }
        pair.pass(Duration::from_secs(9));
        assert!(!pair.connection.is_closed());
        pair.pass(Duration::from_secs(1));
        assert_eq!(pair.connection.close_cause(), Some(CloseCause::Deadline(Timer::Packet)));
    }
}

#[test]
fn packet_whose_deadline_is_waived_ends_by_keep_alive_or_when_the_waiver_does() {
    for (still_waived, timer) in [(true, Timer::KeepAlive), (false, Timer::Packet)] {
        let mut pair = Pair::open(Config::default(), Connect { keep_alive_s: 80, ..connect(V5) });
        pair.send(&Packet::PingReq);
        pair.send_bytes(&[0x30, 100]);
        pair.connection.waive_packet_deadline(true);
        (0..119).for_each(|_| pair.pass(Duration::from_secs(1)));
        assert!(!pair.connection.is_closed());
        pair.connection.waive_packet_deadline(still_waived);
        pair.pass(Duration::from_secs(1));
        assert_eq!(pair.connection.close_cause(), Some(CloseCause::Deadline(timer)));
    }
}

#[test]
fn packet_deadline_begins_anew_with_each_packet() {
    let mut pair = Pair::open(Config::default(), connect(V5));
    for _ in 0..10 {
        pair.send_bytes(&[0xC0]);
        pair.pass(Duration::from_secs(20));
        pair.send_bytes(&[0]);
    }
    assert_eq!(pair.received().len(), 10);
}

#[test]
fn keep_alive_does_not_count_what_the_machine_left_unread() {
    let config = Config { receive_max: 1, ..Config::default() };
    let mut pair = Pair::open(config, connect(V311));
    pair.send(&publish(PublishQoS::AtLeastOnce(id(1))));
    let first = token(pair.events());
    pair.send(&Packet::PingReq);
    assert!(!pair.connection.wants_read());
    for _ in 0..3 {
        pair.pass(Duration::from_secs(90));
        assert!(!pair.connection.is_closed(), "its PINGREQ was not read");
    }
    pair.connection.acknowledge(first, ReasonCode::SUCCESS);
    pair.pass(Duration::from_secs(90));
    assert!(!pair.connection.is_closed(), "there was no time to read yet");
    pair.pump();
    assert!(matches!(pair.received()[..], [Packet::PubAck(_), Packet::PingResp]));
    pair.pass(Duration::from_secs(90));
    check_told(&mut pair, ReasonCode::KEEP_ALIVE_TIMEOUT);
}

#[test]
fn keep_alive_after_a_pause_is_extended_once() {
    let config = Config { receive_max: 1, ..Config::default() };
    let mut pair = Pair::open(config, connect(V311));
    pair.send(&publish(PublishQoS::AtLeastOnce(id(1))));
    let first = token(pair.events());
    pair.connection.acknowledge(first, ReasonCode::SUCCESS);
    pair.received();
    pair.pass(Duration::from_secs(90));
    assert!(!pair.connection.is_closed());
    pair.pass(Duration::from_secs(90));
    check_told(&mut pair, ReasonCode::KEEP_ALIVE_TIMEOUT);
}

#[test]
fn deadline_noticed_late_leaves_time_to_read_what_came() {
    // A machine that was busy for a minute: the rest of the packet waits in the socket.
    for version in ALL {
        let mut pair = Pair::open(Config::default(), Connect { keep_alive_s: 10, ..connect(version) });
        pair.send_bytes(&[0xC0]);
        pair.pass(Duration::from_secs(60));
        assert!(!pair.connection.is_closed(), "{version:?}");
        pair.send_bytes(&[0]);
        assert!(matches!(pair.received()[..], [Packet::PingResp]));
        pair.send_bytes(&[0xC0]);
        pair.pass(Duration::from_secs(60));
        assert_eq!(pair.connection.poll_timeout(), Some(pair.now + LOOK_AGAIN));
        pair.pass(LOOK_AGAIN);
        assert_eq!(pair.connection.close_cause(), Some(CloseCause::Deadline(Timer::Packet)));
        check_told(&mut pair, ReasonCode::UNSPECIFIED_ERROR);
    }
}

#[test]
fn connect_deadline_noticed_late_leaves_time_to_read_what_came() {
    let mut pair = Pair::new(Config::default(), V5);
    pair.pass(Duration::from_secs(5) + LATE_MAX + Duration::from_millis(1));
    assert!(!pair.connection.is_closed());
    pair.pass(LOOK_AGAIN);
    assert_eq!(pair.connection.close_cause(), Some(CloseCause::Deadline(Timer::Connect)));
}

#[test]
fn silence_counts_only_while_the_caller_reads() {
    for reading in [Reading::Busy, Reading::Blocked] {
        let config = Config { output_deadline: Duration::from_secs(86_400), ..Config::default() };
        let mut pair = Pair::open(config, connect(V5));
        pair.send_bytes(&[0xC0]);
        pair.pass(Duration::from_secs(29));
        pair.connection.set_reading(reading, pair.now);
        for _ in 0..100 {
            pair.pass(Duration::from_secs(10));
            assert!(!pair.connection.is_closed(), "{reading:?}");
        }
        pair.connection.set_reading(Reading::Open, pair.now);
        pair.pass(Duration::from_secs(29));
        pair.send_bytes(&[0]);
        pair.pass(Duration::from_secs(89));
        assert!(!pair.connection.is_closed());
        pair.pass(Duration::from_secs(1));
        assert_eq!(pair.connection.close_cause(), Some(CloseCause::Deadline(Timer::KeepAlive)));
    }
}

#[test]
fn keep_alive_after_a_pause_is_whole() {
    let mut pair = Pair::open(Config::default(), connect(V5));
    pair.connection.set_reading(Reading::Busy, pair.now);
    pair.pass(Duration::from_secs(50));
    pair.connection.set_reading(Reading::Open, pair.now);
    assert_eq!(pair.connection.poll_timeout(), Some(pair.now + Duration::from_secs(90)));
}

#[test]
fn blocked_client_that_takes_nothing_is_closed() {
    let mut pair = Pair::open(Config::default(), Connect { keep_alive_s: 65_535, ..connect(V311) });
    let topic = crate::testing::topic("t");
    let deliver = |pair: &mut Pair| {
        pair.connection.deliver(&crate::testing::delivery(&topic, None)).unwrap();
    };
    deliver(&mut pair);
    pair.connection.set_reading(Reading::Blocked, pair.now);
    for _ in 0..5 {
        deliver(&mut pair);
        pair.pass(OUTPUT_DEADLINE / 2);
        let _one_byte = pair.connection.output().split_to(1);
        pair.pass(OUTPUT_DEADLINE / 2);
        assert!(!pair.connection.is_closed());
    }
    deliver(&mut pair);
    pair.pass(OUTPUT_DEADLINE);
    assert_eq!(pair.connection.close_cause(), Some(CloseCause::Deadline(Timer::Output)));
}

#[test]
fn client_that_takes_all_is_no_longer_timed() {
    let mut pair = Pair::open(Config::default(), Connect { keep_alive_s: 0, ..connect(V311) });
    pair.connection.set_reading(Reading::Blocked, pair.now);
    pair.connection.set_reading(Reading::Open, pair.now);
    assert_eq!(pair.connection.poll_timeout(), None);
}

#[test]
fn timeout_before_its_time_changes_nothing() {
    let mut pair = Pair::open(Config::default(), connect(V5));
    let at = pair.connection.poll_timeout();
    pair.connection.handle_timeout(pair.now);
    assert_eq!(pair.connection.poll_timeout(), at);
    assert!(pair.events().is_empty());
}

#[test]
fn small_output_is_timed_only_while_messages_wait_behind_it() {
    let mut pair = Pair::open(Config::default(), Connect { keep_alive_s: 0, ..connect(V311) });
    pair.connection.await_output(true, pair.now);
    assert_eq!(pair.connection.poll_timeout(), None, "nothing to take");
    pair.connection.deliver(&crate::testing::delivery(&crate::testing::topic("t"), None)).unwrap();
    pair.connection.await_output(true, pair.now);
    pair.connection.await_output(false, pair.now);
    assert_eq!(pair.connection.poll_timeout(), None, "nothing waits");

    pair.connection.await_output(true, pair.now);
    let _one_byte = pair.connection.output().split_to(1);
    for reading in [Reading::Blocked, Reading::Open, Reading::Busy, Reading::Open] {
        assert!(!pair.connection.is_closed());
        pair.connection.set_reading(reading, pair.now);
        pair.connection.await_output(true, pair.now);
        pair.pass(OUTPUT_DEADLINE / 2);
    }
    assert_eq!(pair.connection.close_cause(), Some(CloseCause::Deadline(Timer::Output)));
}
