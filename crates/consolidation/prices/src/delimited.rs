//! Reads a price table from CSV, TSV or aligned text.

use std::path::Path;

use belay_input::parsing::LineError;

use super::cells;
use super::columns::{Columns, PriceColumn};
use super::invalid;
use super::table::{Row, Table};

const EXAMPLE: &str =
    "the line `instance_type,price_per_hour` followed by lines such as `m5.large,0.096`";

/// A space stands for any run of whitespace. The comma is late, because it can also be a decimal separator.
const DELIMITERS: [u8; 5] = [b'\t', b';', b'|', b',', b' '];

/// The number of rows that are searched for the header, which can follow a title.
const MAX_HEADER_ROW: usize = 20;

/// The hours in a month of kube-resource-report's tables (`AVG_DAYS_PER_MONTH` in its `pricing.py`).
const REPORT_MONTH: f64 = 30.4375 * 24.0;

/// The number of cells in a row of kube-resource-report's table for Google Cloud that ends with the cores and memory.
const LONG_REPORT_ROW: usize = 5;

/// Returns the rows that contain a letter or a digit.
fn rows(text: &str, delimiter: u8) -> Box<dyn Iterator<Item = Row> + '_> {
    if delimiter == b' ' {
        Box::new(aligned_rows(text).filter(has_content))
    } else {
        Box::new(csv_rows(text, delimiter).filter(has_content))
    }
}

fn aligned_rows(text: &str) -> impl Iterator<Item = Row> {
    (1..).zip(text.lines()).map(|(line, text)| Row {
        line: Some(line),
        cells: text.split_whitespace().map(str::to_owned).collect(),
    })
}

fn csv_rows(text: &str, delimiter: u8) -> impl Iterator<Item = Row> {
    let reader = csv::ReaderBuilder::new()
        .delimiter(delimiter)
        .has_headers(false)
        .flexible(true)
        .from_reader(text.as_bytes());

    // Reading a string with any number of fields per record cannot fail.
    reader.into_records().flatten().map(move |record| Row {
        line: record
            .position()
            .map(|position| record_line(text, position)),
        cells: record
            .iter()
            .map(|cell| cell.trim().trim_matches(['"', '\'', '\u{200b}']).to_owned())
            .collect(),
    })
}

/// Returns the line on which a record starts. The reader's `position` is before any line breaks that precede it.
fn record_line(text: &str, position: &csv::Position) -> u64 {
    let line_breaks = text
        .bytes()
        .skip(position.byte() as usize)
        .take_while(|byte| b"\r\n".contains(byte))
        .filter(|byte| *byte == b'\n')
        .count();
    position.line() + line_breaks as u64
}

fn has_content(row: &Row) -> bool {
    row.cells
        .iter()
        .any(|cell| cell.chars().any(char::is_alphanumeric))
}

fn is_comment(row: &Row) -> bool {
    row.cell(Some(0)).starts_with('#')
}

/// Returns the table if one of the first rows names a column for the instance type and one for a price.
pub(super) fn with_header(text: &str) -> Option<Table> {
    DELIMITERS
        .into_iter()
        .find_map(|delimiter| with_delimited_header(text, delimiter))
}

fn with_delimited_header(text: &str, delimiter: u8) -> Option<Table> {
    // Words that are separated by spaces can also be a comment or a YAML mapping.
    let is_prose = |row: &Row| {
        delimiter == b' ' && (is_comment(row) || row.cells.concat().contains([':', ',']))
    };

    let mut rows = rows(text, delimiter);
    let columns = rows
        .by_ref()
        .take(MAX_HEADER_ROW)
        .filter(|row| !is_prose(row))
        .find_map(|row| Columns::from_header(row.cells.iter().map(String::as_str)))?;

    Some(Table {
        columns,
        rows: rows.filter(|row| !is_comment(row)).collect(),
        example: EXAMPLE,
    })
}

/// Reads a table without a header, and infers its columns from their content.
pub(super) fn without_header(file: &str, text: &str) -> Result<Table, LineError> {
    let split = |delimiter| rows(text, delimiter).filter(|row| !is_comment(row));
    let is_split = |delimiter: &u8| {
        split(*delimiter)
            .take(MAX_HEADER_ROW)
            .any(|row| row.cells.len() > 1)
    };
    let delimiter = DELIMITERS.into_iter().find(is_split).unwrap_or(b',');

    let is_title = |row: &Row| row.cells.iter().filter(|cell| !cell.is_empty()).count() == 1;
    let rows: Vec<Row> = split(delimiter).skip_while(is_title).collect();
    let Some(columns) = infer_columns(&rows) else {
        return Err(unknown_columns(rows.first()));
    };

    let mut table = Table {
        columns,
        rows,
        example: EXAMPLE,
    };
    adjust_for_report(&mut table, file);
    Ok(table)
}

/// Returns the error for a table whose columns cannot be inferred from its `first` row.
fn unknown_columns(first: Option<&Row>) -> LineError {
    let problem = "cannot tell the instance type column and the price column";
    let Some(row) = first else {
        return invalid(None, problem, EXAMPLE);
    };

    let excerpt: String = row.cells.join(", ").chars().take(80).collect();
    invalid(row.line, &format!("{problem} in {excerpt:?}"), EXAMPLE)
}

/// Sets the period and the capacity type of the prices, if the table is one of kube-resource-report's monthly tables.
fn adjust_for_report(table: &mut Table, file: &str) {
    let Some(column) = table.columns.price else {
        return;
    };
    let is_like_report = table.columns.locations == [0] && table.columns.name == 1;
    if !is_like_report || !table.looks_monthly(column) {
        return;
    }

    let monthly = PriceColumn {
        hours: Some(REPORT_MONTH),
        ..column
    };
    // Only the file name distinguishes kube-resource-report's spot prices.
    let is_spot = Path::new(file)
        .file_name()
        .is_some_and(|name| name.to_string_lossy().contains("spot"));
    if is_spot {
        table.columns.price = None;
        table.columns.spot_price = Some(monthly);
    } else {
        table.columns.price = Some(monthly);
    }
}

/// Infers the columns from the first row, and uses all rows to tell the instance type from the location. Returns `None`
/// if the first row has no name or no price, or is ambiguous.
fn infer_columns(rows: &[Row]) -> Option<Columns> {
    let first = rows.first()?;

    let mut numbers = Vec::new();
    let mut texts = Vec::new();
    let mut capacity_type = None;
    for (index, cell) in first
        .cells
        .iter()
        .enumerate()
        .filter(|(_, cell)| !cell.is_empty())
    {
        if is_number(cell) {
            numbers.push(index);
        } else if cells::capacity_type(cell).is_some() {
            capacity_type = Some(index);
        } else {
            texts.push(index);
        }
    }

    let is_long_report_row = texts.starts_with(&[0, 1])
        && numbers.first() == Some(&2)
        && first.cells.len() == LONG_REPORT_ROW;
    if is_long_report_row {
        texts.truncate(2);
        numbers.truncate(1);
    }

    // Of the columns that look equally like instance types, the first is chosen.
    let name = texts
        .iter()
        .copied()
        .rev()
        .max_by_key(|index| type_likeness(rows, *index))?;
    let mut locations = texts;
    locations.retain(|index| *index != name);
    let [price] = numbers[..] else {
        return None;
    };
    if locations.len() > 1 {
        return None;
    }

    let is_like_report = locations == [0] && name == 1;
    let width = if is_like_report && rows.iter().any(|row| row.cells.len() == LONG_REPORT_ROW) {
        LONG_REPORT_ROW
    } else {
        first.cells.len()
    };

    Some(Columns {
        names: vec![String::new(); width],
        name,
        price: Some(PriceColumn {
            index: price,
            hours: None,
        }),
        locations,
        capacity_type,
        ..Columns::default()
    })
}

fn is_number(cell: &str) -> bool {
    cells::Price::parse(cell, 1.0).is_some_and(|price| price.per_hour('.').is_some())
}

/// Returns how much the cells of a column look like the names of instance types.
fn type_likeness(rows: &[Row], index: usize) -> u64 {
    rows.iter()
        .map(|row| u64::from(cells::type_likeness(row.cell(Some(index)))))
        .sum()
}
