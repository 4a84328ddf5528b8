//! Reads of one connection against partitions that hold a list of topics each.

use std::collections::BTreeSet;

use quorate_codec::{QoS, RetainHandling, SubscriptionOptions, Text, TopicFilter};
use quorate_state::{MessageRef, TopicTrie};

use super::*;

const PARTITIONS: u32 = 3;
const PAGE: usize = RETAINED_PAGE_BYTES_MAX;

fn text(text: &str) -> Text {
    Text::parse(text).unwrap()
}

fn wanted(filter: &str) -> SubscribeFilter {
    let options = SubscriptionOptions {
        qos: QoS::AtMostOnce,
        no_local: false,
        retain_as_published: false,
        retain_handling: RetainHandling::Always,
    };
    SubscribeFilter { filter: TopicFilter::new(text(filter)).unwrap(), options, identifier: None }
}

fn matches(filter: &TopicFilter, topic: &str) -> bool {
    let (mut trie, mut found) = (TopicTrie::new(), false);
    trie.insert(filter.as_str(), ());
    trie.match_topic(topic, |()| found = true);
    found
}

/// What the leader of a partition answers, when a message has as many bytes as its topic names.
fn answer(topics: &BTreeSet<String>, question: &Question) -> RetainedFound {
    let (mut messages, mut bytes) = (Vec::new(), 0);
    for (number, wish) in (0..).zip(&question.filters) {
        let mut last = question.after.clone().filter(|_| number == 0);
        let fit = topics.iter().filter(|topic| {
            topic.starts_with(&format!("{}/", question.group.0)) && matches(&wish.filter, topic)
        });
        for topic in fit.cloned().collect::<Vec<_>>() {
            if last.as_ref().is_some_and(|last| *topic <= *last.as_str()) {
                continue;
            }
            let size: u32 = topic.rsplit('/').next().unwrap().parse().unwrap();
            if messages.len() >= question.room.messages as usize || bytes + size > question.room.bytes {
                let stored = MessageRef { index: LogIndex(1), offset: 0, bytes: size };
                let large = LargeRetained { topic: TopicName::new(text(&topic)).unwrap(), stored };
                let large = (size > question.room.bytes).then(|| Box::new(large));
                return RetainedFound { messages, done: number, after: last, large };
            }
            bytes += size;
            last = Some(TopicName::new(text(&topic)).unwrap());
            messages.push(RetainedMessage { filter: number, body: topic.into(), expiry_s: None });
        }
    }
    RetainedFound { messages, done: question.filters.len() as u32, after: None, large: None }
}

/// Everything that is read for these filters, subscribed to one after the other, and how many questions that takes.
fn read(topics: &BTreeSet<String>, filters: &[&str], asks: Asks) -> (Vec<(String, String)>, usize) {
    let mut reads = Reads::default();
    for filter in filters {
        reads.add(vec![wanted(filter)], &Bounds::default());
    }
    reads.begin_batch(PARTITIONS);
    let (mut found, mut asked, mut next) = (Vec::new(), 0, 0);
    while !reads.is_done() {
        let number = || {
            next += 1;
            next
        };
        let questions = reads.next_questions(asks, PAGE, number, Duration::ZERO);
        let large = reads.next_fetch().map(|(_, large)| large.topic.as_str().to_owned());
        assert!(!questions.is_empty() || large.is_some(), "nobody would go on");
        assert!(reads.next_fetch().is_none(), "one at a time");
        if let Some(topic) = large {
            found.push((reads.fetched().unwrap().filter.as_str().to_owned(), topic));
            reads.gave();
        }
        asked += questions.len();
        let mut page: Vec<usize> = Vec::new();
        for question in questions {
            let given = reads.answered(question.group, answer(topics, &question));
            let given = given.into_iter().map(|(subscription, message)| {
                let topic = String::from_utf8(message.body.to_vec()).unwrap();
                page.push(topic.rsplit('/').next().unwrap().parse().unwrap());
                (subscription.filter.as_str().to_owned(), topic)
            });
            let given: Vec<_> = given.collect();
            if !given.is_empty() {
                reads.gave();
            }
            found.extend(given);
        }
        assert!(page.len() <= RETAINED_PAGE_MESSAGES_MAX);
        assert!(page.iter().sum::<usize>() <= RETAINED_PAGE_BYTES_MAX, "{page:?}");
        if reads.asks_client() {
            assert!(
                reads.next_questions(asks, PAGE, || 0, Duration::ZERO).is_empty(),
                "the client is awaited"
            );
            assert!(reads.next_fetch().is_none(), "the client is awaited");
            reads.taken();
        }
    }
    found.sort();
    (found, asked)
}

#[test]
fn every_message_of_every_filter_is_read_once() {
    let mut topics = BTreeSet::new();
    for partition in 1..=PARTITIONS {
        for (number, size) in [10, 100_000, 90_000, 300_000, 7, 200_000, 1].into_iter().enumerate() {
            topics.insert(format!("{partition}/{number}/{size}"));
        }
        topics.extend((0..1500).map(|number| format!("{partition}/small/{number}/1")));
    }
    let filters = ["#", "+/3/+", "1/#", "+/nothing/#", "2/small/+/1", "#"];
    let mut expected: Vec<(String, String)> = Vec::new();
    for filter in filters {
        let all = topics.iter().filter(|topic| matches(&wanted(filter).filter, topic));
        expected.extend(all.map(|topic| (filter.to_owned(), topic.clone())));
    }
    expected.sort();
    for asks in [Asks::Together, Asks::Singly] {
        assert_eq!(read(&topics, &filters, asks).0, expected, "{asks:?}");
    }
}

#[test]
fn filters_of_a_batch_go_together_each_to_its_partitions() {
    let plain: Vec<String> = (0..100).map(|number| format!("a/{number}")).collect();
    let mut filters: Vec<&str> = plain.iter().map(String::as_str).collect();
    let (_, asked) = read(&BTreeSet::new(), &filters, Asks::Together);
    assert_eq!(asked, 3);
    filters.push("+/b");
    assert_eq!(read(&BTreeSet::new(), &filters, Asks::Together).1, 3);
    assert_eq!(read(&BTreeSet::new(), &["a/1"], Asks::Together).1, 1);
    assert_eq!(read(&BTreeSet::new(), &filters, Asks::Singly).1, 103);
}

#[test]
fn late_answer_holds_up_neither_the_others_nor_counts_twice() {
    let mut reads = Reads::default();
    reads.add(vec![wanted("#")], &Bounds::default());
    reads.begin_batch(PARTITIONS);
    let mut next = 0;
    let mut number = || {
        next += 1;
        next
    };
    let questions = reads.next_questions(Asks::Together, PAGE, &mut number, Duration::ZERO);
    let done = RetainedFound { done: 1, ..RetainedFound::default() };
    let more = RetainedFound { after: Some(TopicName::new(text("x")).unwrap()), ..RetainedFound::default() };
    reads.answered(GroupId(2), done.clone());
    reads.answered(GroupId(3), more);
    assert!(reads.late_questions(ASK_AGAIN_AFTER / 2).is_empty());
    assert!(reads.next_questions(Asks::Together, PAGE, &mut number, Duration::ZERO).is_empty());
    let again = reads.late_questions(ASK_AGAIN_AFTER);
    assert_eq!(again, questions[..1], "the same question");
    let on = reads.next_questions(Asks::Together, PAGE, &mut number, ASK_AGAIN_AFTER);
    assert_eq!(on.iter().map(|question| question.group).collect::<Vec<_>>(), [GroupId(3)]);
    reads.answered(GroupId(3), done.clone());
    assert!(!reads.is_done());
    reads.answered(GroupId(1), done.clone());
    assert!(reads.is_done());
    assert!(reads.answered(GroupId(1), done).is_empty());
}
