//! Reads prices from JSON or YAML: a list of records, a map, or the format of Karpenter's kwok provider.

use std::collections::{BTreeMap, BTreeSet};
use std::marker::PhantomData;

use belay_input::parsing::{FieldPath, LineError, Malformed, from_value, read_yaml};
use serde_json::{Map, Value};

use super::columns::{self, Columns};
use super::table::{Row, Table};
use super::{InstanceType, cells, invalid, kwok, line_of, period};

const JSON_EXAMPLE: &str = r#"{"m5.large": 0.096, "m5.xlarge": 0.192}"#;
const YAML_EXAMPLE: &str = "the line `m5.large: 0.096`";

/// Keys of a map that only group its entries.
const GROUPING_KEYS: [&str; 13] = [
    "aws",
    "ec2",
    "azure",
    "gcp",
    "usd",
    "costs",
    "price",
    "prices",
    "pricing",
    "instancetypes",
    "instances",
    "regions",
    "linux",
];
/// Keys that describe the file. Their values are skipped.
const DESCRIPTIVE_KEYS: [&str; 7] = [
    "currency", "date", "updated", "savedat", "source", "version", "comment",
];

/// The cells of a row, by column name.
type Record = BTreeMap<String, String>;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Format {
    Json,
    Yaml,
}

impl Format {
    fn detect(text: &str) -> Self {
        let after_brackets = text
            .trim_start_matches(|symbol: char| symbol.is_whitespace() || "[]{}".contains(symbol));
        let is_json = text.trim_start().starts_with(['[', '{']) && after_brackets.starts_with('"');
        if is_json { Self::Json } else { Self::Yaml }
    }

    fn name(self) -> &'static str {
        match self {
            Self::Json => "JSON",
            Self::Yaml => "YAML",
        }
    }

    fn example(self) -> &'static str {
        match self {
            Self::Json => JSON_EXAMPLE,
            Self::Yaml => YAML_EXAMPLE,
        }
    }
}

pub(super) fn parse(text: &str) -> Result<Vec<InstanceType>, LineError> {
    let format = Format::detect(text);
    let document = document(text, format).map_err(|error| syntax_error(&error, text, format))?;
    if is_kwok(&document) {
        return parse_kwok(&document, text);
    }

    let mut records = Vec::new();
    if let Err(path) = collect_records(&document, &mut Vec::new(), &mut records) {
        let problem = format!(
            "cannot tell the instance type and its price at {:?}",
            path.join(".")
        );
        let line = path.last().and_then(|key| line_of(text, key));
        return Err(invalid(line, &problem, format.example()));
    }

    to_table(records, format.example())?.into_types(text)
}

fn syntax_error(error: &Malformed, text: &str, format: Format) -> LineError {
    let message = error.flaw.to_string();

    // For a tab, the parser reports the line on which the previous value starts.
    let mut line = error.line;
    if message.contains("found a tab") {
        let has_tab = |(line, text): &(u64, &str)| *line >= error.line && text.contains('\t');
        if let Some((tab_line, _)) = (1..).zip(text.lines()).find(has_tab) {
            line = tab_line;
        }
    }

    let problem = format!("invalid {}: {message}", format.name());
    invalid(Some(line), &problem, format.example())
}

/// Returns whether the document is a list of the kwok provider's instance types, which can lack their offerings.
fn is_kwok(document: &Value) -> bool {
    let Value::Array(items) = document else {
        return false;
    };
    if items.iter().any(|item| item.get("offerings").is_some()) {
        return true;
    }

    let has_name = items.first().is_some_and(|item| item.get("name").is_some());
    has_name && !items.iter().any(is_record)
}

fn parse_kwok(document: &Value, text: &str) -> Result<Vec<InstanceType>, LineError> {
    let seed = PhantomData::<Vec<InstanceType>>;
    let types = from_value(document, &FieldPath::default(), seed)
        .map_err(|field| field.in_text(text))
        .map_err(|error| invalid(Some(error.line), &error.flaw.to_string(), kwok::EXAMPLE))?;
    kwok::validate(types, text)
}

/// Returns a table with a column for each key of any record.
fn to_table(records: Vec<Record>, example: &'static str) -> Result<Table, LineError> {
    let header: BTreeSet<String> = records.iter().flat_map(Record::keys).cloned().collect();
    let Some(columns) = Columns::from_header(header.iter().map(String::as_str)) else {
        let problem = "no instance types found that have a price";
        return Err(invalid(None, problem, example));
    };

    let row = |mut record: Record| Row {
        line: None,
        cells: header
            .iter()
            .map(|column| record.remove(column).unwrap_or_default())
            .collect(),
    };
    Ok(Table {
        columns,
        rows: records.into_iter().map(row).collect(),
        example,
    })
}

/// Parses the text. Several JSON values, such as the pages of a response, become a list.
fn document(text: &str, format: Format) -> Result<Value, Malformed> {
    let yaml = || read_yaml(text, PhantomData::<Value>);
    if format == Format::Yaml {
        return yaml();
    }

    let values: Result<Vec<Value>, _> = serde_json::Deserializer::from_str(text)
        .into_iter()
        .collect();
    match values {
        Ok(mut values) if values.len() == 1 => Ok(values.remove(0)),
        Ok(values) => Ok(Value::Array(values)),
        // YAML's flow style also has comments and trailing commas.
        Err(error) => yaml().map_err(|_| Malformed::from(&error)),
    }
}

fn is_scalar(value: &Value) -> bool {
    !value.is_object() && !value.is_array()
}

/// Returns whether a value is an object with an instance type and a price.
fn is_record(value: &Value) -> bool {
    let Value::Object(fields) = value else {
        return false;
    };
    let keys = fields
        .iter()
        .filter(|(_, value)| is_scalar(value))
        .map(|(key, _)| key.as_str());
    Columns::from_header(keys).is_some()
}

/// Returns whether a key only specifies the period of the prices below it.
fn is_period(key: &str) -> bool {
    period::hours(key).is_some() && columns::is_price(key)
}

fn is_unit(key: &str) -> bool {
    columns::UNIT.contains(&cells::normalize(key).as_str())
}

fn text_of(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Null | Value::Object(_) => String::new(),
        other => other.to_string(),
    }
}

/// Finds the records in a value, which `path` leads to. Fails with the path of a price whose keys cannot be read as an
/// instance type and an optional location.
fn collect_records<'a>(
    value: &'a Value,
    path: &mut Vec<&'a str>,
    records: &mut Vec<Record>,
) -> Result<(), Vec<&'a str>> {
    match value {
        Value::Array(items) => {
            for item in items {
                collect_records(item, path, records)?;
            }
        }
        Value::Object(fields)
            if fields.contains_key("instance_type") && value["pricing"].is_object() =>
        {
            records.extend(vantage_records(value));
        }
        Value::Object(fields) if is_record(value) => records.push(record_from_fields(fields)),
        Value::Object(fields) if has_price(fields) => {
            let mut record = record_from_fields(fields);
            record.extend(record_from_path(path).ok_or_else(|| path.clone())?);
            records.push(record);
        }
        Value::Object(fields) => collect_nested_records(fields, path, records)?,
        price => {
            let mut record = record_from_path(path).ok_or_else(|| path.clone())?;
            record.insert("price".to_owned(), text_of(price));
            records.push(record);
        }
    }
    Ok(())
}

fn has_price(fields: &Map<String, Value>) -> bool {
    fields
        .iter()
        .any(|(key, value)| is_scalar(value) && columns::is_price(key))
}

/// Finds the records below the `fields` of a map that is not a record itself.
fn collect_nested_records<'a>(
    fields: &'a Map<String, Value>,
    path: &mut Vec<&'a str>,
    records: &mut Vec<Record>,
) -> Result<(), Vec<&'a str>> {
    // In a response such as Azure's, the scalars next to the list describe the page.
    let has_list = fields.values().any(Value::is_array);
    let shared_unit = fields
        .iter()
        .find(|(key, _)| is_unit(key))
        .map(|(_, unit)| text_of(unit));

    for (key, child) in fields.iter().filter(|(key, _)| !is_unit(key)) {
        let is_descriptive = DESCRIPTIVE_KEYS.contains(&cells::normalize(key).as_str());
        if is_descriptive || (has_list && is_scalar(child)) {
            continue;
        }

        let first = records.len();
        path.push(key);
        collect_records(child, path, records)?;
        path.pop();

        let unit = if is_period(key) {
            Some(key)
        } else {
            shared_unit.as_ref()
        };
        if let Some(unit) = unit {
            set_default_unit(&mut records[first..], unit);
        }
    }

    Ok(())
}

fn set_default_unit(records: &mut [Record], unit: &str) {
    for record in records {
        if !record.keys().any(|key| is_unit(key)) {
            record.insert("unit".to_owned(), unit.to_owned());
        }
    }
}

fn record_from_fields(fields: &Map<String, Value>) -> Record {
    fields
        .iter()
        .map(|(key, value)| (key.clone(), text_of(value)))
        .collect()
}

/// Reads the instance type, and optionally the location and capacity type, from the keys of nested maps. If two keys
/// look equally like an instance type, the outer key is the location.
fn record_from_path(path: &[&str]) -> Option<Record> {
    let (capacity_types, mut keys): (Vec<&str>, Vec<&str>) = path
        .iter()
        .copied()
        .filter(|key| !GROUPING_KEYS.contains(&cells::normalize(key).as_str()) && !is_period(key))
        .partition(|key| cells::capacity_type(key).is_some());
    let capacity_type = capacity_types.first().copied().unwrap_or_default();

    keys.sort_by_key(|key| cells::type_likeness(key));
    let (name, location) = match keys[..] {
        [name] => (name, ""),
        [location, name] => (name, location),
        _ => return None,
    };

    let cells = [
        ("instance_type", name),
        ("location", location),
        ("capacity_type", capacity_type),
    ];
    let record = cells
        .into_iter()
        .filter(|(_, cell)| !cell.is_empty())
        .map(|(key, cell)| (key.into(), cell.into()))
        .collect();
    Some(record)
}

/// Returns one record for each region of an entry in Vantage's `instances.json`.
fn vantage_records(entry: &Value) -> impl Iterator<Item = Record> {
    entry["pricing"]
        .as_object()
        .into_iter()
        .flatten()
        .map(move |(region, systems)| vantage_record(entry, region, &systems["linux"]))
}

fn vantage_record(entry: &Value, region: &str, prices: &Value) -> Record {
    let mut record = Record::new();
    for key in ["instance_type", "vCPU", "memory", "arch"] {
        record.insert(key.to_owned(), text_of(&entry[key]));
    }

    let spot = ["spot_avg", "spot", "spot_max"]
        .into_iter()
        .find_map(|key| prices.get(key));
    record.insert("region".to_owned(), region.to_owned());
    record.insert("ondemand".to_owned(), text_of(&prices["ondemand"]));
    record.insert("spot".to_owned(), spot.map(text_of).unwrap_or_default());
    record
}
