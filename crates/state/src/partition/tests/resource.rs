//! The events of resources at a publisher.

use super::flow::{FLOW, restart, set, worker};
use super::*;
use crate::flow::{FlowBacklog, FlowKind, FlowTerms};
use crate::ids::MessagePosition;
use crate::resource::EventOutcome::{Outdated, Queued, Repeated};
use crate::resource::{MessageClaim, ResourceEvent, Verdict};

fn publisher(messages_max: Option<u64>) -> Driven<Partition> {
    let (mut group, backlog) = (new(), FlowBacklog { messages_max, drops: false });
    set(&mut group, Some(FlowTerms { kind: FlowKind::Publisher, backlog, ..FlowTerms::default() }));
    group
}

fn event(at_ms: u64, id: u64) -> ResourceEvent {
    let id = Some(id).filter(|id| *id != 0);
    ResourceEvent { client_id: text(FLOW), resource: 7, at_ms, id, is_forced: false, replaces: false }
}

fn answer(group: &mut Driven<Partition>, command: Command) -> Reply {
    let effects = group.one(command);
    group.machine.check();
    replies(&effects).pop().unwrap()
}

fn take(group: &mut Driven<Partition>, event: ResourceEvent, messages: usize) -> Reply {
    answer(group, Command::TakeEvent { event, messages: vec![message("a", "x"); messages] })
}

#[test]
fn no_event_follows_a_later_one_or_its_own_copy_even_after_a_restart() {
    let (mut group, mut store) = (publisher(None), Store::default());
    for (step, (event, expected)) in [
        (event(10, 1), Queued),
        (event(11, 1), Repeated),
        (event(10, 2), Queued),
        (event(10, 1), Repeated),
        (event(9, 3), Outdated),
        (ResourceEvent { resource: 8, ..event(9, 3) }, Queued),
        (ResourceEvent { is_forced: true, ..event(9, 3) }, Queued),
        (event(9, 4), Outdated),
        (event(12, 1), Queued),
        (event(12, 0), Queued),
        (event(12, 0), Queued),
        (event(13, 1), Queued),
    ]
    .into_iter()
    .enumerate()
    {
        assert_eq!(take(&mut group, event, 1), Reply::Event(expected), "step {step}");
        restart(&mut group, &mut store);
    }
    assert_eq!(group.machine.counts().queued_messages, 8);
    set(&mut group, None);
    restart(&mut group, &mut store);
    assert!(matches!(take(&mut group, event(14, 0), 1), Reply::Refused(_)));
}

#[test]
fn event_without_room_for_all_its_messages_changes_nothing() {
    let mut group = publisher(Some(4));
    assert_eq!(take(&mut group, event(1, 1), 2), Reply::Event(Queued));
    assert_eq!(take(&mut group, event(3, 2), 3), Reply::Rejected(ReasonCode::QUOTA_EXCEEDED));
    assert_eq!(take(&mut group, event(2, 2), 2), Reply::Event(Queued));
    assert_eq!(take(&mut group, event(2, 2), 2), Reply::Event(Repeated), "a repeat needs no room");
    assert_eq!(group.machine.counts().queued_messages, 4);
}

#[test]
fn claim_passes_what_was_replaced_or_overtaken() {
    let (mut group, mut store) = (publisher(None), Store::default());
    for (at_ms, replaces) in [(1, true), (2, false), (3, true), (4, false)] {
        take(&mut group, ResourceEvent { replaces, ..event(at_ms, 0) }, 1);
    }
    let effects = group.one(worker(1));
    let Held { session, epoch, .. } = held(&effects).unwrap();
    let positions: Vec<MessagePosition> =
        deliveries(&effects).iter().map(|delivery| delivery.message.position()).collect();
    for (message, is_replaceable, expected) in [
        (0, false, Verdict::Followed),
        (1, true, Verdict::Passed),
        (0, false, Verdict::Followed),
        (2, false, Verdict::Followed),
        (0, false, Verdict::Passed),
        (3, true, Verdict::Newest),
        (3, true, Verdict::Newest),
    ] {
        let claim = MessageClaim { resource: 7, position: positions[message], is_replaceable };
        let reply = answer(&mut group, Command::ClaimMessage { session, epoch, claim });
        assert_eq!(reply, Reply::Claimed(expected), "message {message}");
        restart(&mut group, &mut store);
    }
}
