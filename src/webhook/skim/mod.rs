//! Reads a few fields of a large JSON text.
//!
//! Nine tenths of a review are of no interest: `managedFields`, containers, volumes. serde_json checks them byte by byte,
//! which costs more than all the rest of an answer. This deserializer only finds where they end ([`skip`]). It walks
//! objects, lists and plain strings itself, and leaves every other value that is asked for to serde_json.
//!
//! Of JSON it reads what serde_json reads. What is no JSON only in a value that nobody asks for, or by a control character
//! in a string, may be read all the same; an API server sends none such.

mod skip;
#[cfg(test)]
mod tests;

use serde::Deserialize;
use serde::de::{self, DeserializeSeed, Deserializer, MapAccess, SeqAccess, Visitor};
use serde_json::{Error, Result};

/// Reads a text as a type that does not contain itself: there is no bound on depth but the type's own. An error does not
/// say where; serde_json's of the same text does.
pub(super) fn from_str<'de, T: Deserialize<'de>>(json: &'de str) -> Result<T> {
    let mut skimmer = Skimmer { rest: json };
    let value = T::deserialize(&mut skimmer)?;
    if skimmer.peek().is_some() { Err(malformed()) } else { Ok(value) }
}

#[cold]
fn malformed() -> Error {
    de::Error::custom("malformed JSON")
}

struct Skimmer<'de> {
    rest: &'de str,
}

impl<'de> Skimmer<'de> {
    /// The next byte that is no white space.
    #[inline]
    fn peek(&mut self) -> Option<u8> {
        self.rest.bytes().next().filter(|next| *next > b' ').or_else(|| self.peek_behind_space())
    }

    /// An API server sends none.
    #[cold]
    fn peek_behind_space(&mut self) -> Option<u8> {
        self.rest = self.rest.trim_start_matches([' ', '\n', '\r', '\t']);
        self.rest.bytes().next()
    }

    #[inline]
    fn take(&mut self, length: usize) -> Result<&'de str> {
        let (taken, rest) = self.rest.split_at_checked(length).ok_or_else(malformed)?;
        self.rest = rest;
        Ok(taken)
    }

    #[inline]
    fn expect(&mut self, byte: u8) -> Result<()> {
        if self.peek() == Some(byte) { self.take(1).map(drop) } else { Err(malformed()) }
    }

    /// The text of the next value.
    #[inline]
    fn value(&mut self) -> Result<&'de str> {
        self.peek();
        self.take(skip::value(self.rest.as_bytes()).ok_or_else(malformed)?)
    }

    /// Has serde_json read the next value.
    fn delegate<T>(&mut self, read: impl FnOnce(&mut Strict<'de>) -> Result<T>) -> Result<T> {
        let mut strict = serde_json::Deserializer::from_str(self.value()?);
        let value = read(&mut strict)?;
        strict.end().map(|()| value)
    }

    /// Has the entries between these brackets read.
    fn entries<T>(&mut self, [open, close]: [u8; 2], read: impl FnOnce(Entries<'_, 'de>) -> Result<T>) -> Result<T> {
        self.expect(open)?;
        let value = read(Entries { skimmer: self, close, is_first: true })?;
        self.expect(close).map(|()| value)
    }
}

type Strict<'de> = serde_json::Deserializer<serde_json::de::StrRead<'de>>;

/// Those of an object or a list.
struct Entries<'a, 'de> {
    skimmer: &'a mut Skimmer<'de>,
    close: u8,
    is_first: bool,
}

impl Entries<'_, '_> {
    #[inline]
    fn has_next(&mut self) -> Result<bool> {
        if self.skimmer.peek() == Some(self.close) {
            return Ok(false);
        }
        if !std::mem::take(&mut self.is_first) {
            self.skimmer.expect(b',')?;
        }
        Ok(true)
    }
}

impl<'de> MapAccess<'de> for Entries<'_, 'de> {
    type Error = Error;

    fn next_key_seed<K: DeserializeSeed<'de>>(&mut self, seed: K) -> Result<Option<K::Value>> {
        self.next_element_seed(seed)
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value> {
        self.skimmer.expect(b':')?;
        seed.deserialize(&mut *self.skimmer)
    }
}

impl<'de> SeqAccess<'de> for Entries<'_, 'de> {
    type Error = Error;

    fn next_element_seed<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<Option<T::Value>> {
        if self.has_next()? { seed.deserialize(&mut *self.skimmer).map(Some) } else { Ok(None) }
    }
}

/// Methods of a deserializer that are serde_json's.
macro_rules! delegate {
    ($($method:ident($($argument:ident: $type:ty),*))*) => {$(
        fn $method<V: Visitor<'de>>(self, $($argument: $type,)* visitor: V) -> Result<V::Value> {
            self.delegate(|strict| strict.$method($($argument,)* visitor))
        }
    )*};
}

impl<'de> Deserializer<'de> for &mut Skimmer<'de> {
    type Error = Error;

    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        self.value()?;
        visitor.visit_unit()
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        if self.peek() != Some(b'n') {
            return visitor.visit_some(self);
        }
        if self.value()? == "null" { visitor.visit_none() } else { Err(malformed()) }
    }

    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        if self.peek() == Some(b'"')
            && let Some((length, false)) = skip::string(self.rest.as_bytes())
        {
            return visitor.visit_borrowed_str(self.take(length)?.get(1..length - 1).ok_or_else(malformed)?);
        }
        self.delegate(|strict| strict.deserialize_str(visitor))
    }

    fn deserialize_identifier<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        self.deserialize_str(visitor)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        self.entries(*b"[]", |entries| visitor.visit_seq(entries))
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        self.entries(*b"{}", |entries| visitor.visit_map(entries))
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _name: &'static str,
        _fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value> {
        self.deserialize_map(visitor)
    }

    delegate! {
        deserialize_any() deserialize_bool() deserialize_char() deserialize_string() deserialize_unit()
        deserialize_i8() deserialize_i16() deserialize_i32() deserialize_i64() deserialize_f32() deserialize_f64()
        deserialize_u8() deserialize_u16() deserialize_u32() deserialize_u64() deserialize_bytes() deserialize_byte_buf()
        deserialize_unit_struct(name: &'static str)
        deserialize_newtype_struct(name: &'static str)
        deserialize_tuple(length: usize)
        deserialize_tuple_struct(name: &'static str, length: usize)
        deserialize_enum(name: &'static str, variants: &'static [&'static str])
    }
}
