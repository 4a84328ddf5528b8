//! Any bytes as what sites exchange and store: reading ends, and a value that was read is written and read back unchanged.
#![cfg_attr(not(test), no_main)]

use std::fmt::Debug;

use bytes::Bytes;
use quorate_node::site::{SiteMessage, Word};
use quorate_state::field::Field;
use quorate_state::site::{FillPiece, SiteCommand, Step, Takeover};

#[cfg(not(test))]
libfuzzer_sys::fuzz_target!(|input: &[u8]| fuzz(input));

pub(crate) fn fuzz(input: &[u8]) {
    let input = Bytes::copy_from_slice(input);
    check::<SiteMessage>(&input);
    check::<Word>(&input);
    check::<Step>(&input);
    check::<FillPiece>(&input);
    check::<SiteCommand>(&input);
    check::<Takeover>(&input);
}

fn check<T: Field + PartialEq + Debug>(input: &Bytes) {
    let mut rest = input.clone();
    let Some(value) = T::take(&mut rest) else { return };
    assert!(input.ends_with(&rest));
    assert_eq!(T::of_bytes(input).is_ok(), rest.is_empty());
    assert_eq!(T::of_bytes(&value.to_bytes()), Ok(value));
}
