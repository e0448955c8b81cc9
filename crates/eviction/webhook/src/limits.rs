//! Bounds the memory that reviews need beyond their bodies, which the server bounds.
//!
//! Any pod can call the webhook, and two bytes of JSON can become kilobytes when they are parsed. The limits apply to
//! the JSON before a handler sees it, so they also cover fields and handlers that are added later.

#[cfg(test)]
mod tests;

use tokio::sync::{Semaphore, SemaphorePermit};

/// Maximum number of JSON values in a review's object. A typical pod has 300, and an environment variable adds up to 7.
pub(crate) const MAX_VALUES: usize = 20_000;

/// Maximum length of the name of a user or an object. Kubernetes allows 253 bytes for objects. The longest user names
/// are the ARNs and URLs of identity providers.
const MAX_NAME_BYTES: usize = 1024;

/// Maximum size of a patch, which remains in memory until the caller has read it. The largest node affinity has 40 KiB.
pub(crate) const MAX_PATCH_BYTES: usize = 64 << 10;

/// The most memory that a value needs. A map with one entry allocates a whole B-tree node, and a busy rule has three
/// copies of its pod.
const MEMORY_PER_VALUE: usize = 2 << 10;

/// The most memory that a byte needs. A parse error quotes a string with escapes of six bytes, and is copied.
const MEMORY_PER_BYTE: usize = 16;

/// The memory that all expensive reviews share.
const BUDGET: usize = 48 << 20;

/// The most memory that a review can need without a share of the [`BUDGET`]. Evictions, bindings and most pods need
/// less, so expensive reviews do not delay them.
const CHEAP: usize = 1 << 20;

/// Returns whether a caller's text is short enough to be stored, logged or echoed.
pub(crate) fn is_name(text: &str) -> bool {
    text.len() <= MAX_NAME_BYTES
}

/// Returns whether the JSON can have more than [`MAX_VALUES`].
pub(crate) fn has_too_many_values(json: &[u8]) -> bool {
    json.len() > MAX_VALUES && count_values(json) > MAX_VALUES
}

/// Counts the elements and members of all arrays and objects. An empty one counts as if it had one.
fn count_values(json: &[u8]) -> usize {
    let mut count = 0;
    let mut is_in_string = false;
    let mut bytes = json.iter();
    while let Some(&byte) = bytes.next() {
        match byte {
            b'"' => is_in_string = !is_in_string,
            b'\\' if is_in_string => {
                bytes.next();
            }
            _ if !is_in_string && precedes_value(byte) => count += 1,
            _ => {}
        }
    }
    count
}

/// Returns an upper bound of [`count_values`]. It also counts within strings, so the compiler can vectorize it.
fn count_values_roughly(json: &[u8]) -> usize {
    let count_in_chunk = |chunk: &[u8]| {
        let count: u8 = chunk
            .iter()
            .map(|byte| u8::from(precedes_value(*byte)))
            .sum();
        usize::from(count)
    };
    json.chunks(128).map(count_in_chunk).sum()
}

fn precedes_value(byte: u8) -> bool {
    matches!(byte, b',' | b'[' | b'{')
}

/// The memory for parsing and handling reviews, with one permit for each byte.
pub struct ReviewMemory(Semaphore);

impl Default for ReviewMemory {
    fn default() -> Self {
        Self(Semaphore::new(BUDGET))
    }
}

impl ReviewMemory {
    /// Waits until the memory that this body can need is free, and returns its share. A cheap review needs none.
    pub(crate) async fn reserve(&self, body: &[u8]) -> Option<SemaphorePermit<'_>> {
        let values = count_values_roughly(body).min(MAX_VALUES);
        let needed = values * MEMORY_PER_VALUE + body.len() * MEMORY_PER_BYTE;
        if needed <= CHEAP {
            return None;
        }

        let permits = u32::try_from(needed.min(BUDGET)).unwrap_or(u32::MAX);
        self.0.acquire_many(permits).await.ok()
    }
}
