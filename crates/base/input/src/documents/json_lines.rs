//! Reads consecutive objects of compact JSON, such as those of a snapshot, in parallel batches.

use super::collector::Collector;
use super::flow::value_end;
use crate::batch::Batch;
use crate::decode::leading_type;
use crate::error::LineError;
use crate::kinds::ReadAs;
use crate::text::Text;
use crate::value::Syntax;

/// More than the `apiVersion` and `kind` of any cluster object need.
const MAX_TYPE_BYTES: usize = 128;

/// Reads up to the first text that is not a cluster object which starts with its type.
pub(super) fn read(text: &mut Text<'_>, collector: &mut Collector) -> Result<(), LineError> {
    let mut batch = Batch::default();
    while add_next(text, collector, &mut batch)? {
        collector.file.objects += 1;
        if batch.is_full() {
            collector.add_batch(&mut batch)?;
        }
    }
    collector.add_batch(&mut batch)
}

/// Moves the next object to the batch. Returns `false` if the text must be read as a document.
fn add_next(
    text: &mut Text<'_>,
    collector: &Collector,
    batch: &mut Batch,
) -> Result<bool, LineError> {
    // An earlier checkpoint would keep all objects in the buffer.
    text.set_checkpoint();
    let start = usize::from(text.byte(0)? == Some(b'\n'));

    // The type must be known first, because a list can be too large to scan as one value.
    text.byte(start + MAX_TYPE_BYTES)?;
    let rest = &text.rest()[start..];
    let prefix = rest
        .get(..MAX_TYPE_BYTES)
        .unwrap_or(rest)
        .utf8_chunks()
        .next();
    let type_meta = prefix.and_then(|prefix| leading_type(prefix.valid()));
    let read_as = type_meta.map(|type_meta| collector.read_as(&type_meta));
    let Some(read_as @ (ReadAs::Object(..) | ReadAs::Related(_))) = read_as else {
        return Ok(false);
    };

    let end = match value_end(text, start) {
        Ok(end) => end,
        Err(error) if error.cause.is_recoverable() => return Ok(false),
        Err(error) => return Err(error),
    };
    let Ok(json) = std::str::from_utf8(&text.rest()[start..end]) else {
        return Ok(false);
    };

    batch.add(json, Syntax::Flow, read_as, text.line_at(start));
    text.advance(end);
    Ok(true)
}
