//! The bytes of what sites store and exchange, declared field by field.
//!
//! Owns: [`Field`], and the macros that derive it from a list of fields or of tagged variants.
//! Invariants: integers are little endian; texts, byte strings and lists have a `u32` length; reading allocates no more than
//! the input could fill. See: docs/formats/site.md.

use bytes::{Buf, BufMut};
pub use bytes::{Bytes, BytesMut};
use quorate_codec::Text;

use crate::command::AdvertisedListener;
use crate::config::SessionLimits;
use crate::control::History;
use crate::ids::{FillId, GroupId, Incarnation, LogIndex, NodeId, SiteId, SiteTerm, StreamSeq, Timestamp};
use crate::site::MirrorEpoch;
use crate::wire::{DecodeError, put_count};

/// A value with one encoding.
pub trait Field: Sized {
    /// Appends the value.
    fn put(&self, out: &mut BytesMut);

    /// Takes a value from the front; `None` if the bytes are none.
    fn take(input: &mut Bytes) -> Option<Self>;

    /// The value alone.
    fn to_bytes(&self) -> Bytes {
        let mut out = BytesMut::new();
        self.put(&mut out);
        out.freeze()
    }

    /// Reads a value that fills `data`. Byte strings share its storage.
    ///
    /// # Errors
    /// When the bytes are not exactly one value.
    fn of_bytes(data: &Bytes) -> Result<Self, DecodeError> {
        let mut input = data.clone();
        match Self::take(&mut input) {
            Some(value) if input.is_empty() => Ok(value),
            Some(_) => Err(DecodeError::Trailing { bytes: input.len() }),
            None => Err(DecodeError::Order { at: data.len() - input.len() }),
        }
    }
}

/// Encodes a struct as its fields, in the order given.
#[macro_export]
macro_rules! fields {
    ($name:ident { $($field:tt),+ $(,)? }) => {
        impl $crate::field::Field for $name {
            fn put(&self, out: &mut $crate::field::BytesMut) {
                $($crate::field::Field::put(&self.$field, out);)+
            }

            fn take(input: &mut $crate::field::Bytes) -> Option<Self> {
                Some(Self { $($field: $crate::field::Field::take(input)?),+ })
            }
        }
    };
}

/// Encodes an enum as one byte for the variant, then its fields.
#[macro_export]
macro_rules! variants {
    ($name:ident { $($tag:literal => $variant:ident $({ $($field:ident),+ })? $(($inner:ident))?),+ $(,)? }) => {
        impl $crate::field::Field for $name {
            fn put(&self, out: &mut $crate::field::BytesMut) {
                match self {
                    $(Self::$variant $({ $($field),+ })? $(($inner))? => {
                        <u8 as $crate::field::Field>::put(&$tag, out);
                        $($($crate::field::Field::put($field, out);)+)?
                        $($crate::field::Field::put($inner, out);)?
                    })+
                }
            }

            fn take(input: &mut $crate::field::Bytes) -> Option<Self> {
                match <u8 as $crate::field::Field>::take(input)? {
                    $($tag => {
                        $($(let $field = $crate::field::Field::take(input)?;)+)?
                        $(let $inner = $crate::field::Field::take(input)?;)?
                        Some(Self::$variant $({ $($field),+ })? $(($inner))?)
                    })+
                    _ => None,
                }
            }
        }
    };
}

macro_rules! integers {
    ($($integer:ty),+) => {$(
        impl Field for $integer {
            fn put(&self, out: &mut BytesMut) {
                out.put_slice(&self.to_le_bytes());
            }

            fn take(input: &mut Bytes) -> Option<Self> {
                let value = Self::from_le_bytes(*input.first_chunk()?);
                input.advance(size_of::<Self>());
                Some(value)
            }
        }
    )+};
}

macro_rules! newtypes {
    ($($name:ident),+) => {$(
        impl Field for $name {
            fn put(&self, out: &mut BytesMut) {
                self.0.put(out);
            }

            fn take(input: &mut Bytes) -> Option<Self> {
                Field::take(input).map(Self)
            }
        }
    )+};
}

integers!(u8, u32, u64);
newtypes!(
    FillId,
    GroupId,
    History,
    Incarnation,
    LogIndex,
    MirrorEpoch,
    NodeId,
    SiteId,
    SiteTerm,
    StreamSeq,
    Timestamp
);
fields!(AdvertisedListener { name, address });

impl Field for bool {
    fn put(&self, out: &mut BytesMut) {
        u8::from(*self).put(out);
    }

    fn take(input: &mut Bytes) -> Option<Self> {
        u8::take(input).filter(|byte| *byte <= 1).map(|byte| byte == 1)
    }
}

impl Field for Bytes {
    fn put(&self, out: &mut BytesMut) {
        put_count(out, self.len());
        out.put_slice(self);
    }

    fn take(input: &mut Bytes) -> Option<Self> {
        let length = take_length(input)?;
        Some(input.split_to(length))
    }
}

impl Field for Text {
    fn put(&self, out: &mut BytesMut) {
        put_count(out, self.as_bytes().len());
        out.put_slice(self.as_bytes());
    }

    fn take(input: &mut Bytes) -> Option<Self> {
        Text::new(Bytes::copy_from_slice(&<Bytes as Field>::take(input)?)).ok()
    }
}

impl Field for SessionLimits {
    fn put(&self, out: &mut BytesMut) {
        Bytes::from(self.record()).put(out);
    }

    fn take(input: &mut Bytes) -> Option<Self> {
        Self::of_record(&<Bytes as Field>::take(input)?).ok()
    }
}

impl<T: Field> Field for Option<T> {
    fn put(&self, out: &mut BytesMut) {
        self.is_some().put(out);
        self.iter().for_each(|value| value.put(out));
    }

    fn take(input: &mut Bytes) -> Option<Self> {
        if bool::take(input)? { T::take(input).map(Some) } else { Some(None) }
    }
}

impl<T: Field> Field for Vec<T> {
    fn put(&self, out: &mut BytesMut) {
        put_count(out, self.len());
        self.iter().for_each(|value| value.put(out));
    }

    fn take(input: &mut Bytes) -> Option<Self> {
        (0..take_length(input)?).map(|_| T::take(input)).collect()
    }
}

impl<T: Field> Field for Box<T> {
    fn put(&self, out: &mut BytesMut) {
        T::put(self, out);
    }

    fn take(input: &mut Bytes) -> Option<Self> {
        T::take(input).map(Box::new)
    }
}

impl<A: Field, B: Field> Field for (A, B) {
    fn put(&self, out: &mut BytesMut) {
        self.0.put(out);
        self.1.put(out);
    }

    fn take(input: &mut Bytes) -> Option<Self> {
        Some((A::take(input)?, B::take(input)?))
    }
}

/// A length that the rest of the input can hold.
fn take_length(input: &mut Bytes) -> Option<usize> {
    usize::try_from(u32::take(input)?).ok().filter(|length| *length <= input.len())
}
