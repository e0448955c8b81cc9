//! Reads a few fields of a large JSON text.
//!
//! Nine tenths of a review are of no interest: `managedFields`, containers, volumes. serde_json checks them byte by byte,
//! which costs more than all the rest of an answer; here it is only found where they end ([`skip`]). One loop walks all
//! objects and fills fields where they stand. serde's visitors, one for each type, cost half as much again: between two
//! requests the kernel has the processor, and little of their code stays in its caches.
//!
//! Of JSON it reads what serde_json reads, but for a list in place of an object. What is no JSON only in a member that nobody asks for, or by a control character
//! in a string, may be read all the same; an API server sends none such. It does not say what is wrong; serde_json does.
#![expect(clippy::inline_always, reason = "what is not inlined has only the instructions that every processor has")]

mod skip;
#[cfg(test)]
mod tests;

use std::borrow::Cow;

use fearless_simd::{Level, Simd, dispatch};
use serde_json::value::RawValue;

/// What can be read so. It must not contain itself: there is no bound on depth but the type's own.
pub trait Skim<'a> {
    /// Takes the next value; absent where that is of another shape.
    fn skim(&mut self, json: &mut Json<'a>) -> Option<()>;
}

/// The key of a member, and where its value goes.
pub(super) type Field<'f, 'a> = (&'static str, &'f mut dyn Skim<'a>);

/// Has structs read from objects: each of their fields from the member with this key, where there is one.
macro_rules! skim_fields {
    ($($name:ident { $($field:ident: $key:expr),+ })+) => {$(
        impl<'a> $crate::skim::Skim<'a> for $name<'a> {
            fn skim(&mut self, json: &mut $crate::skim::Json<'a>) -> Option<()> {
                let Self { $($field),+ } = self;
                json.object(&mut [$(($key, $field)),+])
            }
        }
    )+};
}
pub(super) use skim_fields;

/// Reads a whole text.
pub(super) fn from_slice<'a, T: Skim<'a> + Default>(json: &'a [u8]) -> Option<T> {
    read_at(Level::new(), json)
}

/// The same with the instructions of this level.
fn read_at<'a, T: Skim<'a> + Default>(level: Level, json: &'a [u8]) -> Option<T> {
    let (mut json, mut value) = (Json { rest: json, level }, T::default());
    value.skim(&mut json)?;
    trimmed(json.rest).is_empty().then_some(value)
}

/// A text that is being read.
pub struct Json<'a> {
    rest: &'a [u8],
    level: Level,
}

impl<'a> Json<'a> {
    /// Reads an object into at most 64 fields, each of which it may name once.
    pub fn object(&mut self, fields: &mut [Field<'_, 'a>]) -> Option<()> {
        dispatch!(self.level, simd => self.members(simd, fields))
    }

    #[inline(always)]
    fn members<S: Simd>(&mut self, simd: S, fields: &mut [Field<'_, 'a>]) -> Option<()> {
        let bit = |number: usize| 1_u64 << (number % 64);
        // Most keys are told from all fields by their length alone.
        let lengths = fields.iter().fold(0, |lengths, (key, _)| lengths | bit(key.len()));
        let (mut rest, mut filled) = (behind(b'{', self.rest)?, 0);
        let mut next = Some(rest).filter(|rest| behind(b'}', rest).is_none());
        while let Some(member) = next.map(trimmed) {
            let field = match skip::plain_string(simd, member) {
                Some((key, others)) => {
                    rest = others;
                    if lengths & bit(key.len()) == 0 { None } else { position(fields, key) }
                }
                None => {
                    self.rest = member;
                    let key = self.escaped_string()?;
                    rest = self.rest;
                    position(fields, key.as_bytes())
                }
            };
            rest = trimmed(behind(b':', rest)?);
            rest = match field {
                Some(field) if filled & bit(field) != 0 => return None,
                Some(field) => {
                    (self.rest, filled) = (rest, filled | bit(field));
                    fields[field].1.skim(self)?;
                    self.rest
                }
                None => rest.get(skip::value(simd, rest)?..)?,
            };
            next = behind(b',', rest);
        }
        self.rest = behind(b'}', rest)?;
        Some(())
    }

    /// Reads a list, and hands on one element after the other.
    pub fn list<T: Skim<'a> + Default>(&mut self, mut take: impl FnMut(T)) -> Option<()> {
        self.takes(b"[").then_some(())?;
        let mut is_first = true;
        while !self.takes(b"]") {
            (std::mem::take(&mut is_first) || self.takes(b",")).then_some(())?;
            let mut element = T::default();
            element.skim(self)?;
            take(element);
        }
        Some(())
    }

    /// The text of the next value.
    fn value(&mut self) -> Option<&'a [u8]> {
        self.rest = trimmed(self.rest);
        let length = dispatch!(self.level, simd => skip::value(simd, self.rest))?;
        self.rest.split_off(..length)
    }

    #[cold]
    fn escaped_string(&mut self) -> Option<String> {
        serde_json::from_slice(self.value()?).ok()
    }

    /// Goes behind this word, if it comes next.
    #[inline]
    fn takes<const N: usize>(&mut self, word: &[u8; N]) -> bool {
        trimmed(self.rest).strip_prefix(word).map(|rest| self.rest = rest).is_some()
    }
}

#[inline(always)]
fn position(fields: &[Field<'_, '_>], key: &[u8]) -> Option<usize> {
    // Byte by byte: a call of `memcmp` costs more than all of a key.
    fields.iter().position(|(field, _)| field.len() == key.len() && field.as_bytes().iter().eq(key))
}

/// What follows this byte, if it comes next.
#[inline(always)]
fn behind(byte: u8, json: &[u8]) -> Option<&[u8]> {
    trimmed(json).strip_prefix(&[byte])
}

/// Without the white space before it, of which an API server sends none.
#[inline(always)]
fn trimmed(json: &[u8]) -> &[u8] {
    #[cold]
    fn trim(mut json: &[u8]) -> &[u8] {
        while let [b' ' | b'\n' | b'\r' | b'\t', rest @ ..] = json {
            json = rest;
        }
        json
    }
    if json.first().is_some_and(|first| *first <= b' ') { trim(json) } else { json }
}

impl<'a> Skim<'a> for Cow<'a, str> {
    #[inline(never)]
    fn skim(&mut self, json: &mut Json<'a>) -> Option<()> {
        *self = match dispatch!(json.level, simd => skip::plain_string(simd, trimmed(json.rest))) {
            Some((text, rest)) => {
                json.rest = rest;
                str::from_utf8(text).ok()?.into()
            }
            None => json.escaped_string()?.into(),
        };
        Some(())
    }
}

impl<'a> Skim<'a> for bool {
    fn skim(&mut self, json: &mut Json<'a>) -> Option<()> {
        *self = json.takes(b"true");
        (*self || json.takes(b"false")).then_some(())
    }
}

impl<'a, T: Skim<'a> + Default> Skim<'a> for Option<T> {
    fn skim(&mut self, json: &mut Json<'a>) -> Option<()> {
        if json.takes(b"null") { Some(()) } else { self.get_or_insert_default().skim(json) }
    }
}

/// Whatever it is; since it is kept, it is checked.
impl<'a> Skim<'a> for Option<&'a RawValue> {
    fn skim(&mut self, json: &mut Json<'a>) -> Option<()> {
        *self = serde_json::from_slice(json.value()?).ok()?;
        Some(())
    }
}
