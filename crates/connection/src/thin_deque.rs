//! A queue for what is underway on a connection. A connection has many, and all are empty most of the time.

use std::collections::VecDeque;
use std::ops::{Deref, DerefMut};

/// A [`VecDeque`] that takes one word while it has no buffer, instead of four. Borrowing it mutably as one allocates.
#[derive(Debug)]
pub struct ThinDeque<T>(
    #[expect(clippy::box_collection, reason = "the box is what makes it thin")] Option<Box<VecDeque<T>>>,
);

impl<T> ThinDeque<T> {
    /// Takes the oldest item out.
    pub fn pop_front(&mut self) -> Option<T> {
        self.0.as_mut()?.pop_front()
    }

    /// Drops all items and the buffer.
    pub fn clear(&mut self) {
        self.0 = None;
    }

    /// Gives the buffer back if it holds nothing.
    pub fn release_buffer(&mut self) {
        self.0.take_if(|items| items.is_empty());
    }
}

impl<T> Default for ThinDeque<T> {
    fn default() -> Self {
        ThinDeque(None)
    }
}

impl<T> From<Vec<T>> for ThinDeque<T> {
    fn from(items: Vec<T>) -> Self {
        ThinDeque((!items.is_empty()).then(|| Box::new(items.into())))
    }
}

impl<T> Deref for ThinDeque<T> {
    type Target = VecDeque<T>;

    fn deref(&self) -> &VecDeque<T> {
        self.0.as_deref().unwrap_or(const { &VecDeque::new() })
    }
}

impl<T> DerefMut for ThinDeque<T> {
    fn deref_mut(&mut self) -> &mut VecDeque<T> {
        self.0.get_or_insert_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn buffer_is_released_only_when_it_is_empty() {
        let mut queue = ThinDeque::from(vec![1]);
        queue.push_back(2);
        queue.release_buffer();
        assert_eq!([queue.pop_front(), queue.pop_front()], [Some(1), Some(2)]);
        queue.release_buffer();
        assert_eq!((queue.pop_front(), queue.len(), queue.0.is_none()), (None, 0, true));
    }
}
