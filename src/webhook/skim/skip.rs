//! Where a JSON value ends, found without reading it.

use memchr::memchr2;
use wide::u8x16;

/// So many bytes are looked at together, each a bit of one number.
const BLOCK: usize = 64;

/// The length of the value that `json` begins with; absent where it does not end.
pub(super) fn value(json: &[u8]) -> Option<usize> {
    match json.first()? {
        b'"' => string(json).map(|(length, _)| length),
        b'{' => container(json, b'{', b'}'),
        b'[' => container(json, b'[', b']'),
        _ => {
            let is_inside = |byte: &&u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'+' | b'.');
            Some(json.iter().take_while(is_inside).count()).filter(|length| *length > 0)
        }
    }
}

/// The length of the string that `json` begins with, quotation marks included, and whether it has escapes.
#[inline]
pub(super) fn string(json: &[u8]) -> Option<(usize, bool)> {
    // Most are short, and found sooner than a search is set up.
    if let Some(&start) = json.get(1..).and_then(<[u8]>::first_chunk::<32>) {
        let marks = places(&start, b'"');
        if marks.trailing_zeros() < places(&start, b'\\').trailing_zeros() {
            return Some((marks.trailing_zeros() as usize + 2, false));
        }
    }
    long_string(json)
}

#[inline(never)]
fn long_string(json: &[u8]) -> Option<(usize, bool)> {
    let (mut at, mut has_escapes) = (1, false);
    loop {
        at += memchr2(b'"', b'\\', json.get(at..)?)?;
        if json.get(at) == Some(&b'"') {
            return Some((at + 1, has_escapes));
        }
        (at, has_escapes) = (at + 2, true);
    }
}

/// The length of an object or a list: up to where as many brackets of its kind have closed as opened, outside of strings.
fn container(json: &[u8], open: u8, close: u8) -> Option<usize> {
    let (mut strings, mut depth) = (Strings::default(), 0_usize);
    let mut last = [b' '; BLOCK];
    for start in (0..json.len()).step_by(BLOCK) {
        let with_byte_before = start.checked_sub(1).and_then(|before| json[before..].first_chunk());
        if with_byte_before.is_some_and(|bytes| strings.pass_plain(bytes, open, close)) {
            continue;
        }
        let rest = &json[start..];
        let block = rest.first_chunk().unwrap_or_else(|| {
            last[..rest.len()].copy_from_slice(rest);
            &last
        });
        let opening = places(block, open);
        let mut brackets = (opening | places(block, close)) & !strings.inside(block);
        while brackets != 0 {
            let at = brackets.trailing_zeros();
            depth = if opening >> at & 1 == 1 { depth + 1 } else { depth.saturating_sub(1) };
            if depth == 0 {
                return Some(start + at as usize + 1);
            }
            brackets &= brackets - 1;
        }
    }
    None
}

/// What the blocks before say of the next one.
#[derive(Default)]
struct Strings {
    /// All bits where it begins inside of a string, else none.
    is_open: u64,
    /// 1 where its first byte follows a backslash.
    is_escaped: u64,
}

impl Strings {
    /// Passes the next block, which comes with the byte before it, unless it has one of these brackets or two backslashes in a
    /// row. Most have neither, and of those it only matters whether their quotation marks are an odd number.
    #[inline]
    fn pass_plain(&mut self, bytes: &[u8; BLOCK + 1], open: u8, close: u8) -> bool {
        let is = |lane: &[u8; 16], byte| u8x16::from_array(*lane).simd_eq(u8x16::splat(byte));
        let (mut is_odd, mut is_not_plain) = (u8x16::ZERO, u8x16::ZERO);
        for (before, lane) in bytes.as_chunks().0.iter().zip(bytes[1..].as_chunks().0) {
            let is_escaped = is(before, b'\\');
            is_odd ^= is(lane, b'"') & !is_escaped;
            is_not_plain |= is(lane, open) | is(lane, close) | is(lane, b'\\') & is_escaped;
        }
        // The byte before may be the second of two backslashes.
        if is_not_plain.to_bitmask() != 0 || self.is_escaped != u64::from(bytes[0] == b'\\') {
            return false;
        }
        self.is_open ^= u64::from(is_odd.to_bitmask().count_ones() % 2).wrapping_neg();
        self.is_escaped = u64::from(bytes[BLOCK] == b'\\');
        true
    }

    /// The bytes of the next block that are inside of strings: those behind an odd number of quotation marks, as in Langdale
    /// and Lemire, "Parsing Gigabytes of JSON per Second", section 3.1.1.
    fn inside(&mut self, block: &[u8; BLOCK]) -> u64 {
        let mut escaped = std::mem::take(&mut self.is_escaped);
        let mut backslashes = places(block, b'\\') & !escaped;
        while backslashes != 0 {
            let first = backslashes & backslashes.wrapping_neg();
            escaped |= first << 1;
            self.is_escaped = first >> (BLOCK - 1);
            backslashes &= !(first | first << 1);
        }
        let marks = places(block, b'"') & !escaped;
        let inside = [1, 2, 4, 8, 16, 32].into_iter().fold(marks, |odd, by| odd ^ odd << by) ^ self.is_open;
        self.is_open = (inside >> (BLOCK - 1)).wrapping_neg();
        inside
    }
}

/// A bit for each place at which this byte stands, the first one lowest.
#[inline]
fn places<const N: usize>(bytes: &[u8; N], byte: u8) -> u64 {
    let lanes = bytes.as_chunks::<16>().0.iter().rev();
    lanes.fold(0, |found, lane| {
        found << 16 | u64::from(u8x16::from_array(*lane).simd_eq(u8x16::splat(byte)).to_bitmask())
    })
}
