//! Converts an entire document to JSON, one list item at a time, and expands its aliases.

use serde_json::Value;
use serde_saphyr::granit_parser::Event;

use super::compose::{Composer, Entries, Key, RepeatedField};
use crate::error::{Cause, LineError, Malformed};
use crate::limits::MAX_EXPANDED_BYTES;

/// Everything in a document except its list items.
pub(crate) struct Rest {
    pub(crate) fields: Value,
    pub(crate) has_items: bool,
}

/// Parses a document that starts at `first_line`, and calls `on_item` with each list item as JSON. A top-level sequence
/// is a list without other fields.
pub(crate) fn document(
    text: &str,
    first_line: u64,
    repeated_field: RepeatedField,
    on_item: &mut dyn FnMut(&str) -> Result<(), LineError>,
) -> Result<Rest, LineError> {
    let in_file = |error: Malformed| error.into_line_error(first_line);
    let mut composer = Composer::new(text, repeated_field).with_aliases();
    let mut entries = Entries::new(repeated_field);
    let mut has_items = false;

    match composer.start().map_err(in_file)? {
        Event::SequenceStart(..) => {
            has_items = true;
            items(&mut composer, first_line, on_item)?;
        }
        Event::MappingStart(..) => {
            while let Some(key) = composer.key(&entries).map_err(in_file)? {
                let event = composer.next_event().map_err(in_file)?;
                let is_items = matches!(&key, Key::Name(name) if name == "items");
                if is_items && matches!(event, Event::SequenceStart(..)) {
                    has_items = true;
                    items(&mut composer, first_line, on_item)?;
                } else {
                    composer
                        .add_entry(&mut entries, key, event, 0)
                        .map_err(in_file)?;
                }
            }
        }
        _ => return Err(in_file(composer.error("expected an object"))),
    }
    composer.finish().map_err(in_file)?;

    let mut fields = entries.into_map();
    match fields.remove("items") {
        None => {}
        Some(Value::Null) => has_items = true,
        Some(_) => return Err(in_file(composer.error("items is not a list"))),
    }
    Ok(Rest {
        fields: Value::Object(fields),
        has_items,
    })
}

fn items(
    composer: &mut Composer<'_>,
    first_line: u64,
    on_item: &mut dyn FnMut(&str) -> Result<(), LineError>,
) -> Result<(), LineError> {
    let mut total_bytes = 0;
    while let Some(item) = composer
        .item()
        .map_err(|error| error.into_line_error(first_line))?
    {
        let json = item.to_string();
        total_bytes += json.len();
        if total_bytes > MAX_EXPANDED_BYTES {
            return Err(LineError::at(first_line, Cause::ExpansionTooLarge));
        }
        on_item(&json)?;
    }
    Ok(())
}
