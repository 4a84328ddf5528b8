//! The subscriptions of a session as its next connection gets them: encoded, and shared by all who read them.
//!
//! Owns: the list, and matching a topic against it. Does not: change; the session has the map that does.
//! Invariants: every item was checked when the list was made; a partition lists filters in byte order, which matching relies on.
//! See: docs/formats/entry.md, docs/decisions/0070-resumed-subscriptions.md.

use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};
use quorate_codec::{SubscriptionOptions, TopicFilter};

use crate::command::SubscribeFilter;
use crate::wire::{DecodeError, Reader, options_byte, put_count, put_optional_u32, put_text};

/// Bytes of an item besides its filter, if it has no identifier: length, options and a flag.
const ITEM_OVERHEAD_BYTES: usize = 4;

/// Subscriptions in the order of their filters. Cheap to clone.
#[derive(Clone, Default, PartialEq)]
pub struct SubscriptionList(Option<Arc<Items>>);

#[derive(PartialEq)]
struct Items {
    bytes: Bytes,
    /// Where each item begins.
    starts: Vec<usize>,
}

impl SubscriptionList {
    pub(crate) fn new<'a>(
        all: impl ExactSizeIterator<Item = (&'a TopicFilter, SubscriptionOptions, Option<u32>)> + Clone,
    ) -> Self {
        let room = all.clone().map(|(filter, ..)| filter.as_str().len() + ITEM_OVERHEAD_BYTES).sum();
        let (mut bytes, mut starts) = (BytesMut::with_capacity(room), Vec::with_capacity(all.len()));
        for (filter, options, identifier) in all {
            starts.push(bytes.len());
            put_subscription(&mut bytes, filter, options, identifier);
        }
        Self::of(bytes.freeze(), starts)
    }

    fn of(bytes: Bytes, starts: Vec<usize>) -> Self {
        Self((!starts.is_empty()).then(|| Arc::new(Items { bytes, starts })))
    }

    pub(crate) fn put(&self, out: &mut BytesMut) {
        put_count(out, self.len());
        if let Some(items) = &self.0 {
            out.put_slice(&items.bytes);
        }
    }

    /// The list gets storage of its own: it must not keep a link's buffer in memory.
    pub(crate) fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let count = reader.length()?;
        let mut first = *reader;
        let mut starts = Vec::with_capacity(count.min(reader.remaining() / ITEM_OVERHEAD_BYTES));
        for _ in 0..count {
            let at = reader.at();
            let length = reader.u16()?;
            if !TopicFilter::is_valid(reader.bytes(length.into())?) {
                return Err(DecodeError::Topic { at });
            }
            reader.options()?;
            reader.optional_u32()?;
            starts.push(at - first.at());
        }
        Ok(Self::of(Bytes::copy_from_slice(first.bytes(reader.at() - first.at())?), starts))
    }

    /// Number of subscriptions.
    #[must_use]
    pub fn len(&self) -> usize {
        self.0.as_ref().map_or(0, |items| items.starts.len())
    }

    /// Bytes that they take when encoded.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.0.as_ref().map_or(0, |items| items.bytes.len())
    }

    /// Whether there are none.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    /// All subscriptions.
    pub fn iter(&self) -> impl Iterator<Item = SubscribeFilter> {
        self.range(0..self.len())
    }

    /// The subscriptions at these places, as far as the list has them.
    pub fn range(&self, places: Range<usize>) -> impl Iterator<Item = SubscribeFilter> {
        let items = self.0.as_deref();
        places.map_while(move |place| items.and_then(|items| Some(items.item(*items.starts.get(place)?))))
    }

    /// The places of the shared subscriptions.
    #[must_use]
    pub fn shared(&self) -> Range<usize> {
        self.0.as_ref().map_or(0..0, |items| items.with_text(&items.starts, 0, "$share/"))
    }

    /// Calls `visit` with each subscription from place `first` on whose filter matches `topic`, by the rules of
    /// [`crate::TopicTrie::match_topic`]. Filters with a common beginning are neighbours, so a binary search takes the place of an edge.
    pub fn match_topic(&self, first: usize, topic: &str, mut visit: impl FnMut(SubscribeFilter)) {
        let Some(items) = &self.0 else { return };
        let narrow = |starts, skip, text| items.narrow(starts, skip, text);
        let mut visit_if_ends = |starts: &[usize], bytes: usize| {
            if let Some(start) = starts.first().filter(|start| items.filter(**start).len() == bytes) {
                visit(items.item(*start));
            }
        };
        // Branches still to be walked: filters, the bytes that they have in common, and what is left of the topic.
        let mut open = vec![(items.starts.get(first..).unwrap_or_default(), 0, Some(topic))];
        while let Some((starts, skip, rest)) = open.pop() {
            let wildcards = skip > 0 || !topic.starts_with('$');
            if wildcards {
                visit_if_ends(narrow(starts, skip, "#"), skip + 1);
            }
            let Some(rest) = rest else { continue };
            let (level, rest) =
                rest.split_once('/').map_or((rest, None), |(level, rest)| (level, Some(rest)));
            for level in std::iter::once(level).chain(wildcards.then_some("+")) {
                let (starts, skip) = (narrow(starts, skip, level), skip + level.len());
                if rest.is_none() {
                    visit_if_ends(starts, skip);
                }
                let deeper = narrow(starts, skip, "/");
                if !deeper.is_empty() {
                    open.push((deeper, skip + 1, rest));
                }
            }
        }
    }
}

impl Items {
    fn read<'a, T>(
        &'a self,
        start: usize,
        read: impl FnOnce(&mut Reader<'a>) -> Result<T, DecodeError>,
    ) -> T {
        let mut reader = Reader::new(&self.bytes);
        reader.bytes(start).and_then(|_| read(&mut reader)).expect("checked when the list was made")
    }

    fn item(&self, start: usize) -> SubscribeFilter {
        let mut item = self.read(start, subscribe_filter);
        if item.filter.is_shared() {
            // The name of a share group may outlive the connection of its first member.
            item.filter = item.filter.copied();
        }
        item
    }

    fn filter(&self, start: usize) -> &[u8] {
        self.read(start, |reader| reader.u16().and_then(|bytes| reader.bytes(bytes.into())))
    }

    /// The places of those filters that continue with `text` after the `skip` bytes that all have in common.
    fn with_text(&self, starts: &[usize], skip: usize, text: &str) -> Range<usize> {
        let (text, rest) =
            (text.as_bytes(), |start: &usize| self.filter(*start).get(skip..).unwrap_or_default());
        let first = starts.partition_point(|start| rest(start) < text);
        first..first + starts.split_at(first).1.partition_point(|start| rest(start).starts_with(text))
    }

    fn narrow<'a>(&self, starts: &'a [usize], skip: usize, text: &str) -> &'a [usize] {
        starts.get(self.with_text(starts, skip, text)).unwrap_or_default()
    }
}

/// Keeps the order that it is given.
impl From<Vec<SubscribeFilter>> for SubscriptionList {
    fn from(all: Vec<SubscribeFilter>) -> Self {
        Self::new(all.iter().map(|one| (&one.filter, one.options, one.identifier)))
    }
}

impl fmt::Debug for SubscriptionList {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_list().entries(self.iter()).finish()
    }
}

/// An item of a list, or of a SUBSCRIBE command.
pub(crate) fn put_subscribe_filter(out: &mut BytesMut, one: &SubscribeFilter) {
    put_subscription(out, &one.filter, one.options, one.identifier);
}

fn put_subscription(
    out: &mut BytesMut,
    filter: &TopicFilter,
    options: SubscriptionOptions,
    identifier: Option<u32>,
) {
    put_text(out, filter.as_str());
    out.put_u8(options_byte(options));
    put_optional_u32(out, identifier);
}

pub(crate) fn subscribe_filter(reader: &mut Reader<'_>) -> Result<SubscribeFilter, DecodeError> {
    let filter = reader.topic_filter()?;
    let options = reader.options()?;
    Ok(SubscribeFilter { filter, options, identifier: reader.optional_u32()? })
}

#[cfg(test)]
mod tests {
    use quorate_codec::Text;

    use super::*;
    use crate::testing::{topic, wanted};

    /// All paths of one to three of these levels, sorted.
    fn paths(levels: &[&str]) -> Vec<String> {
        let mut all: Vec<String> = levels.iter().map(ToString::to_string).collect();
        for _ in 0..2 {
            let longer =
                all.iter().flat_map(|path| levels.iter().map(move |level| format!("{path}/{level}")));
            all.extend(longer.collect::<Vec<_>>());
        }
        all.sort();
        all.dedup();
        all
    }

    #[test]
    fn search_finds_what_plain_matching_finds() {
        // `a!` sorts between `a` and `a/`.
        let filters = paths(&["", "a", "a!", "ab", "$a", "+", "#"]);
        for (every, first) in [(1, 0), (2, 0), (3, 40), (7, 3), (1, 1000)] {
            let valid = filters.iter().filter(|text| TopicFilter::is_valid(text.as_bytes()));
            let all: Vec<SubscribeFilter> = valid.step_by(every).map(|text| wanted(text)).collect();
            let list = SubscriptionList::from(all.clone());
            for name in paths(&["", "a", "a!", "$a", "c"]).iter().filter(|name| !name.is_empty()) {
                let mut found = Vec::new();
                list.match_topic(first, name, |one| found.push(one));
                found.sort_by(|left, right| left.filter.cmp(&right.filter));
                let expected = all.iter().skip(first).filter(|one| one.filter.matches(&topic(name)));
                assert_eq!(
                    found,
                    expected.cloned().collect::<Vec<_>>(),
                    "{name}, every {every} from {first}"
                );
            }
        }
    }

    #[test]
    fn list_with_a_filter_that_is_not_utf8_is_refused() {
        let encoded = Bytes::from_static(&[1, 0, 0, 0, 2, 0, b'a', 0xc3, 1, 0]);
        assert_eq!(SubscriptionList::read(&mut Reader::new(&encoded)), Err(DecodeError::Topic { at: 4 }));
    }

    #[test]
    fn list_is_read_only_if_each_filter_can_be() {
        let deep = (1..300).map(|slashes| "/".repeat(slashes));
        for text in paths(&["", "a", "\0", "+", "#", "a+", "$share", "ä ,"]).into_iter().chain(deep) {
            let mut encoded = BytesMut::new();
            put_count(&mut encoded, 1);
            put_text(&mut encoded, &text);
            encoded.put_slice(&[1, 0]);
            let read = SubscriptionList::read(&mut Reader::new(&encoded.freeze())).ok();
            let expected = Text::parse(&text).ok().and_then(|text| TopicFilter::new(text).ok());
            assert_eq!(read.map(|list| list.iter().next().unwrap().filter), expected, "{text:?}");
        }
    }

    #[test]
    fn shared_subscriptions_are_found_between_their_neighbours() {
        let all = ["#", "$SYS/a", "$share", "$share/g/a", "$share/h/#", "$shared/a", "a"];
        assert_eq!(SubscriptionList::from(all.map(wanted).to_vec()).shared(), 3..5);
    }
}
