//! Collections that are empty most of the time. Each connection and each session has many.
//!
//! Owns: [`Thin`]. It lives here because `connection` and `state` both use it and do not know each other.
//! Invariants: whether a value is allocated plays no part in reading or comparing it.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::{Deref, DerefMut};

/// A value that can be left out while it equals its default.
pub trait Vacant: Default {
    /// The default, as a constant.
    fn vacant<'a>() -> &'a Self;

    /// Whether the default can stand in for this value.
    fn is_vacant(&self) -> bool;
}

macro_rules! vacant_while_empty {
    ($($collection:ident<$($item:ident),+>),+) => {$(
        impl<$($item),+> Vacant for $collection<$($item),+> {
            fn vacant<'a>() -> &'a Self {
                const { &Self::new() }
            }

            fn is_vacant(&self) -> bool {
                self.is_empty()
            }
        }
    )+};
}

vacant_while_empty!(Vec<T>, VecDeque<T>, BTreeSet<T>, BTreeMap<K, V>);

/// A value that takes one word while it is vacant. Borrowing it mutably allocates.
#[derive(Clone, Debug)]
pub struct Thin<T>(Option<Box<T>>);

/// A thin queue.
pub type ThinDeque<T> = Thin<VecDeque<T>>;

impl<T: Vacant> Thin<T> {
    /// The value, for a change that would leave a vacant one as it is. Never allocates.
    pub fn allocated(&mut self) -> Option<&mut T> {
        self.0.as_deref_mut()
    }

    /// Takes the value out, and frees its place.
    pub fn take_all(&mut self) -> T {
        self.0.take().map(|value| *value).unwrap_or_default()
    }

    /// Drops the value.
    pub fn clear(&mut self) {
        self.0 = None;
    }

    /// Frees the value if it is vacant.
    pub fn release_buffer(&mut self) {
        self.0.take_if(|value| value.is_vacant());
    }
}

impl<T> ThinDeque<T> {
    /// Takes the oldest item out. Never allocates.
    pub fn pop_front(&mut self) -> Option<T> {
        self.allocated()?.pop_front()
    }
}

impl<T> Default for Thin<T> {
    fn default() -> Self {
        Thin(None)
    }
}

impl<T: Vacant> From<T> for Thin<T> {
    fn from(value: T) -> Self {
        Thin((!value.is_vacant()).then(|| Box::new(value)))
    }
}

impl<T: Vacant + PartialEq> PartialEq for Thin<T> {
    fn eq(&self, other: &Self) -> bool {
        **self == **other
    }
}

impl<T: Vacant> Deref for Thin<T> {
    type Target = T;

    fn deref(&self) -> &T {
        self.0.as_deref().unwrap_or(T::vacant())
    }
}

impl<T: Vacant> DerefMut for Thin<T> {
    fn deref_mut(&mut self) -> &mut T {
        self.0.get_or_insert_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn buffer_is_released_only_when_it_is_empty() {
        let mut queue = Thin::from(VecDeque::from([1]));
        queue.push_back(2);
        queue.release_buffer();
        assert_eq!([queue.pop_front(), queue.pop_front()], [Some(1), Some(2)]);
        queue.release_buffer();
        assert_eq!((queue.pop_front(), queue.len(), queue.allocated()), (None, 0, None));
    }

    #[test]
    fn emptied_value_equals_one_that_was_never_allocated() {
        let mut set = Thin::from(BTreeSet::from([1]));
        assert_ne!(set, Thin::default());
        set.remove(&1);
        assert!(set.allocated().is_some());
        assert_eq!(set, Thin::default());
    }
}
