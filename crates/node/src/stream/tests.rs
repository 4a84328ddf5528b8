//! Both ends of a stream against each other, with losses.

use quorate_state::StreamId;

use super::*;

const LEADER: NodeId = NodeId(1);
const OTHER: NodeId = NodeId(2);
const NOW: Duration = Duration::from_secs(5);

fn stream() -> StreamId {
    StreamId::Node(NodeId(7), quorate_state::Incarnation(1))
}

fn command(n: u64) -> Bytes {
    Bytes::from(n.to_le_bytes().to_vec())
}

fn pushed(count: u64) -> NodeStream<u64> {
    let mut sender = NodeStream::default();
    for n in 1..=count {
        assert_eq!(sender.push(command(n), n), StreamSeq(n));
    }
    sender
}

#[test]
fn piece_sent_once_until_leader_changes() {
    let mut sender = pushed(3);
    let piece = sender.next_piece(LEADER, NOW).unwrap();
    assert_eq!((piece.first, piece.commands.len()), (StreamSeq(1), 3));
    assert_eq!(sender.next_piece(LEADER, NOW), None);
    let again = sender.next_piece(OTHER, NOW).unwrap();
    assert_eq!(again, piece);
}

#[test]
fn unhurried_command_leaves_with_the_next_one_and_is_sent_again_like_any() {
    let mut sender = NodeStream::default();
    sender.push_unhurried(command(1), 1);
    assert!(!sender.has_unsent(LEADER, NOW) && sender.next_piece(LEADER, NOW).is_none());
    assert_eq!(sender.push(command(2), 2), StreamSeq(2));
    sender.push_unhurried(command(3), 3);
    assert_eq!(sender.next_piece(LEADER, NOW).unwrap().commands, [1, 2, 3].map(command));
    sender.applied_to(report(Some(StreamSeq(0)), StreamSeq(2), Vec::new()), NOW);
    assert_eq!(sender.next_piece(OTHER, NOW).unwrap().commands, [command(3)]);
    sender.push_unhurried(command(4), 4);
    sender.hurry();
    assert_eq!(sender.next_piece(OTHER, NOW).unwrap().first, StreamSeq(4));
}

#[test]
fn piece_without_progress_is_sent_again() {
    let mut sender = pushed(2);
    sender.next_piece(LEADER, NOW).unwrap();
    assert_eq!(sender.next_piece(LEADER, NOW + RESEND_AFTER), None);
    let late = NOW + RESEND_AFTER + Duration::from_millis(1);
    assert_eq!(sender.next_piece(LEADER, late).unwrap().first, StreamSeq(1));
    assert_eq!(sender.next_piece(LEADER, late), None, "sent again once, not for ever");
}

#[test]
fn applied_gives_each_op_its_reply() {
    let mut sender = pushed(3);
    sender.next_piece(LEADER, NOW);
    let done =
        sender.applied_to(report(Some(StreamSeq(0)), StreamSeq(2), vec![(StreamSeq(2), Reply::Fenced)]), NOW);
    let done: Vec<_> = done.into_iter().map(Durable::into_inner).collect();
    assert_eq!(done, [(1, None), (2, Some(Reply::Fenced))]);
    assert_eq!(sender.bytes(), 8);
}

#[test]
fn offer_gap_is_refused_with_the_sequence_expected() {
    let mut intake = Intake::default();
    let piece = Piece { first: StreamSeq(5), confirmed: StreamSeq(0), commands: vec![command(5)] };
    assert_eq!(intake.offer(stream(), piece, StreamSeq(3), LEADER), Offer::Gap(StreamSeq(4)));
    assert!(!intake.is_due());
}

#[test]
fn offer_overlap_takes_only_what_is_new() {
    let mut intake = Intake::default();
    let mut sender = pushed(4);
    let piece = sender.next_piece(LEADER, NOW).unwrap();
    assert_eq!(intake.offer(stream(), piece, StreamSeq(2), LEADER), Offer::Taken);
    let taken: Vec<_> = intake.take(1 << 20, |_| true).collect();
    assert_eq!(taken, [(stream(), StreamSeq(3), StreamSeq(0), vec![command(3), command(4)])]);
    sender.rewind();
    let again = sender.next_piece(LEADER, NOW).unwrap();
    assert_eq!(intake.offer(stream(), again, StreamSeq(2), LEADER), Offer::Known);
}

#[test]
fn news_told_once_and_again_after_link_reset() {
    let mut intake = Intake::default();
    let piece = pushed(4).next_piece(LEADER, NOW).unwrap();
    intake.offer(stream(), piece, StreamSeq(0), OTHER);
    let applied = |_| StreamSeq(4);
    let news =
        News { stream: stream(), via: OTHER, after: StreamSeq(0), applied: StreamSeq(4), asks_again: false };
    assert_eq!(intake.take_news(applied), [news]);
    assert_eq!(intake.take_news(applied), []);
    intake.forget_told(OTHER);
    assert_eq!(intake.take_news(applied), [news]);
    intake.offer(stream(), pushed(4).next_piece(LEADER, NOW).unwrap(), StreamSeq(4), OTHER);
    assert_eq!(intake.take_news(applied), [News { asks_again: true, ..news }]);
}

#[test]
fn replies_that_are_left_out_are_awaited_until_the_next_tick_and_never_taken_for_success() {
    let report = |after, applied| Report {
        after: Some(StreamSeq(after)),
        applied: StreamSeq(applied),
        replies: vec![],
    };
    let mut sender = pushed(4);
    sender.next_piece(LEADER, NOW).unwrap();
    assert!(
        sender.applied_to(report(2, 2), NOW).is_empty() && sender.applied_to(report(2, 3), NOW).is_empty()
    );
    assert_eq!((sender.awaits_replica(), sender.next_piece(LEADER, NOW)), (Some(StreamSeq(3)), None));
    sender.tick();
    assert_eq!(sender.awaits_replica(), None);
    assert_eq!(sender.next_piece(LEADER, NOW).unwrap().first, StreamSeq(1));
}

#[test]
fn take_shares_an_entry_between_streams() {
    let mut intake = Intake::default();
    let group = StreamId::Group(quorate_state::GroupId(3));
    intake.offer(stream(), pushed(100).next_piece(LEADER, NOW).unwrap(), StreamSeq(0), LEADER);
    intake.offer(group, pushed(100).next_piece(LEADER, NOW).unwrap(), StreamSeq(0), LEADER);
    let taken: Vec<_> = intake.take(160, |_| true).collect();
    assert_eq!(taken.iter().map(|segment| segment.3.len()).collect::<Vec<_>>(), [10, 10]);
}

#[test]
fn take_keeps_to_the_size_of_an_entry_and_gives_each_stream_its_turn() {
    let mut intake = Intake::default();
    let large = || {
        let mut sender = NodeStream::default();
        sender.push(Bytes::from(vec![0; 100]), ());
        sender.push(Bytes::from(vec![0; 100]), ());
        sender.next_piece(LEADER, NOW).unwrap()
    };
    let streams: Vec<StreamId> =
        (1..=3).map(|group| StreamId::Group(quorate_state::GroupId(group))).collect();
    for stream in &streams {
        intake.offer(*stream, large(), StreamSeq(0), LEADER);
    }
    let mut served = Vec::new();
    while intake.is_due() {
        let taken: Vec<_> = intake.take(200, |_| true).collect();
        assert!(taken.iter().map(|segment| segment.3.len()).sum::<usize>() <= 2);
        served.extend(taken.iter().map(|segment| segment.0));
    }
    assert_eq!(served, [&streams[..], &streams[..]].concat());
    intake.offer(stream(), large(), StreamSeq(0), LEADER);
    assert_eq!(intake.take(10, |_| true).next().unwrap().3.len(), 1, "one that is larger goes alone");
}

/// Offers one command of so many bytes.
fn offer_one(intake: &mut Intake, stream: StreamId, seq: u64, bytes: usize) {
    let (first, confirmed, commands) = (StreamSeq(seq), StreamSeq(0), vec![vec![0; bytes].into()]);
    assert_eq!(intake.offer(stream, Piece { first, confirmed, commands }, confirmed, LEADER), Offer::Taken);
}

/// The next entry's segments, each with its first sequence and the number of its commands.
fn next_entry(intake: &mut Intake, bytes_max: usize) -> Vec<(StreamId, u64, usize)> {
    intake
        .take(bytes_max, |_| true)
        .map(|(stream, first, _, commands)| (stream, first.0, commands.len()))
        .collect()
}

#[test]
fn commands_that_are_set_aside_keep_their_order_of_arrival_and_precede_later_ones() {
    let (mut intake, one, other) = (Intake::default(), stream(), StreamId::Group(quorate_state::GroupId(3)));
    for (stream, seq) in [(other, 1), (one, 1), (one, 2), (other, 2)] {
        offer_one(&mut intake, stream, seq, 10);
        intake.set_aside();
        assert!(!intake.is_due());
    }
    offer_one(&mut intake, one, 3, 10);
    offer_one(&mut intake, one, 4, 10);
    assert_eq!(next_entry(&mut intake, 50), [(other, 1, 1), (one, 1, 2), (other, 2, 1), (one, 3, 1)]);
    assert_eq!(next_entry(&mut intake, 50), [(one, 4, 1)]);
}

#[test]
fn commands_that_are_set_aside_become_due_when_hurried_or_too_large_and_end_with_their_stream() {
    let mut intake = Intake::default();
    let mut offer_aside = |seq, bytes| {
        offer_one(&mut intake, stream(), seq, bytes);
        intake.set_aside();
        intake.is_due()
    };
    assert_eq!([offer_aside(1, crate::limits::SET_ASIDE_BYTES_MAX), offer_aside(2, 1)], [false, true]);
    assert_eq!(next_entry(&mut intake, usize::MAX), [(stream(), 1, 1), (stream(), 2, 1)]);
    intake.hurry();
    assert!(!intake.is_due(), "nothing is left");
    offer_one(&mut intake, stream(), 3, 1);
    intake.set_aside();
    intake.hurry();
    assert!(intake.is_due());
    intake.retain(|_| false);
    assert_eq!((intake.is_due(), next_entry(&mut intake, usize::MAX)), (false, Vec::new()));
}

#[test]
fn outbox_goes_back_when_refused_and_reports_progress_once() {
    let mut outbox = OutboxStream::default();
    assert_eq!(outbox.read_from(LEADER, NOW), Some(StreamSeq(1)));
    outbox.sent_to(StreamSeq(9));
    assert_eq!(outbox.read_from(LEADER, NOW), Some(StreamSeq(10)));
    outbox.rejected(StreamSeq(4), NOW);
    assert_eq!(outbox.read_from(LEADER, NOW), Some(StreamSeq(4)));
    outbox.applied_to(StreamSeq(6), NOW);
    assert_eq!(outbox.take_news(Awaited::default()), Some(StreamSeq(6)));
    assert_eq!(outbox.take_news(Awaited::default()), None);
    assert_eq!(outbox.read_from(OTHER, NOW), Some(StreamSeq(7)));
    outbox.rejected(StreamSeq(0), NOW);
    assert_eq!(outbox.read_from(OTHER, NOW), None);
    assert_eq!(outbox.read_from(OTHER, NOW + RETRY_AFTER), Some(StreamSeq(7)));
}

#[test]
fn leader_that_has_forgotten_the_stream_is_not_asked_again_at_once() {
    // The node leads the group itself, and has yet to begin its new incarnation: it would do nothing else.
    let mut sender = NodeStream::default();
    sender.push(Bytes::from_static(b"a"), 1);
    assert!(sender.next_piece(LEADER, NOW).is_some());
    let report = Report { after: None, applied: StreamSeq(1), replies: Vec::new() };
    assert_eq!(sender.applied_to(report, NOW).len(), 1);
    sender.push(Bytes::from_static(b"b"), 2);
    assert!(sender.next_piece(LEADER, NOW).is_some());
    sender.rejected(StreamSeq(1), NOW);
    assert!(!sender.has_unsent(LEADER, NOW) && sender.next_piece(LEADER, NOW).is_none());
    assert!(sender.has_unsent(LEADER, NOW + RETRY_AFTER));
}

#[test]
fn command_whose_reply_is_lost_or_late_is_not_taken_for_successful() {
    let mut sender = NodeStream::default();
    for number in 1..=3 {
        sender.push(Bytes::from(vec![number]), number);
    }
    let firsts = |sender: &mut NodeStream<u8>| sender.next_piece(NodeId(2), NOW).map(|piece| piece.first);
    assert_eq!(firsts(&mut sender), Some(StreamSeq(1)));
    // The leader has said before that the second was refused; that has not come.
    let third = vec![(StreamSeq(3), Reply::Fenced)];
    assert_eq!(sender.applied_to(report(Some(StreamSeq(2)), StreamSeq(3), third.clone()), NOW).len(), 0);
    assert_eq!(
        firsts(&mut sender),
        Some(StreamSeq(1)),
        "all are sent again, so that the leader says it again"
    );
    let all = [vec![(StreamSeq(2), Reply::Fenced)], third].concat();
    let done = sender.applied_to(report(Some(StreamSeq(0)), StreamSeq(3), all), NOW);
    let done: Vec<_> = done.into_iter().map(Durable::into_inner).collect();
    assert_eq!(done, [(1, None), (2, Some(Reply::Fenced)), (3, Some(Reply::Fenced))]);
    assert_eq!(
        sender.applied_to(report(Some(StreamSeq(1)), StreamSeq(2), Vec::new()), NOW).len(),
        0,
        "late, and known"
    );
}

fn report(after: Option<StreamSeq>, applied: StreamSeq, replies: Vec<(StreamSeq, Reply)>) -> Report {
    Report { after, applied, replies }
}

#[test]
fn what_the_state_knows_to_be_applied_is_neither_sent_nor_news() {
    let (leader, now) = (NodeId(2), Duration::from_secs(1));
    let mut outbox = OutboxStream::default();
    assert_eq!(outbox.read_from(leader, now), Some(StreamSeq(1)));
    assert!(outbox.has_unsent(leader, StreamSeq(4), now));
    outbox.known_to_be_applied(StreamSeq(4), now);
    assert!(!outbox.has_unsent(leader, StreamSeq(4), now) && !outbox.has_news(Awaited::default()));
    outbox.applied_to(StreamSeq(5), now);
    assert_eq!(outbox.take_news(Awaited::default()), Some(StreamSeq(5)));
}

#[test]
fn outbox_in_steps_gathers_what_holds_nothing_up() {
    let (mut outbox, nothing) = (OutboxStream::default(), Awaited::default());
    outbox.step_to(Some(StreamSeq(2)));
    assert_eq!(outbox.last_due(StreamSeq(5), nothing), StreamSeq(2));
    outbox.applied_to(StreamSeq(2), NOW);
    assert_eq!(outbox.take_news(nothing), None);
    outbox.step_to(Some(StreamSeq(5)));
    assert_eq!(outbox.last_due(StreamSeq(6), nothing), StreamSeq(5));
    assert_eq!(outbox.last_due(StreamSeq(0), nothing), StreamSeq(0), "a backup holds it");
    assert_eq!(outbox.take_news(nothing), Some(StreamSeq(2)));
    outbox.applied_to(StreamSeq(5), NOW);
    assert_eq!(outbox.take_news(nothing), None);
    outbox.step_to(None);
    assert_eq!(outbox.last_due(StreamSeq(6), nothing), StreamSeq(6));
    assert_eq!(outbox.take_news(nothing), Some(StreamSeq(5)));
}

#[test]
fn outbox_in_steps_delays_nothing_that_is_awaited() {
    let mut outbox = OutboxStream::default();
    let awaited = Awaited { sent: StreamSeq(4), applied: StreamSeq(3) };
    outbox.step_to(Some(StreamSeq(0)));
    assert_eq!(outbox.last_due(StreamSeq(6), awaited), StreamSeq(4));
    outbox.applied_to(StreamSeq(3), NOW);
    assert_eq!(outbox.take_news(awaited), Some(StreamSeq(3)));
    outbox.applied_to(StreamSeq(4), NOW);
    assert_eq!(outbox.take_news(awaited), None);
}
