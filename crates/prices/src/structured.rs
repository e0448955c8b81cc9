//! Reads prices from JSON or YAML: a list of records, a map, or the format of Karpenter's kwok provider.

use std::collections::{BTreeMap, BTreeSet};
use std::marker::PhantomData;

use belay_snapshot::parsing::{Flaw, LineError, MISSING_KEY, Malformed, Syntax, full_yaml, read};
use serde_json::Value;

use super::columns::{self, Columns};
use super::table::{Row, Table};
use super::{InstanceType, cells, invalid, kwok, line_of, period};

const JSON_EXAMPLE: &str = r#"{"m5.large": 0.096, "m5.xlarge": 0.192}"#;
const YAML_EXAMPLE: &str = "the line `m5.large: 0.096`";

/// Keys of a map that only group its entries, and keys that describe the file.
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
const DESCRIPTIVE_KEYS: [&str; 7] = [
    "currency", "date", "updated", "savedat", "source", "version", "comment",
];

/// The cells of a row, by column name.
type Record = BTreeMap<String, String>;

pub(super) fn parse(text: &str) -> Result<Vec<InstanceType>, LineError> {
    let after_brackets =
        text.trim_start_matches(|symbol: char| symbol.is_whitespace() || "[]{}".contains(symbol));
    let is_json = text.trim_start().starts_with(['[', '{']) && after_brackets.starts_with('"');
    let (format, example) = if is_json {
        ("JSON", JSON_EXAMPLE)
    } else {
        ("YAML", YAML_EXAMPLE)
    };
    let document = document(text, is_json).map_err(|error| {
        let message = if error.flaw == Flaw::MissingKey {
            MISSING_KEY.to_owned()
        } else {
            error.flaw.to_string()
        };
        // For a tab, the parser reports the line on which the previous value starts.
        let has_tab = |(line, text): &(u64, &str)| *line >= error.line && text.contains('\t');
        let tab_line = (1..)
            .zip(text.lines())
            .find(has_tab)
            .filter(|_| message.contains("found a tab"));
        let line = tab_line.map_or(error.line, |(line, _)| line);
        invalid(Some(line), &format!("invalid {format}: {message}"), example)
    })?;
    let items = document.as_array().map_or(&[][..], Vec::as_slice);
    let is_kwok = |item: &Value| {
        item.get("offerings").is_some()
            || (item.get("name").is_some() && !items.iter().any(is_record))
    };
    if items.first().is_some_and(is_kwok)
        || items.iter().any(|item| item.get("offerings").is_some())
    {
        let seed = PhantomData::<Vec<InstanceType>>;
        let types = if is_json {
            read(text, Syntax::Flow, seed)
        } else {
            full_yaml::read_erased(text, seed)
        };
        return kwok::validate(
            types.map_err(|error| {
                invalid(Some(error.line), &error.flaw.to_string(), kwok::EXAMPLE)
            })?,
            text,
        );
    }
    let mut records = Vec::new();
    collect(&document, &mut Vec::new(), &mut records).map_err(|path| {
        let problem = format!(
            "cannot tell the instance type and its price at {:?}",
            path.join(".")
        );
        invalid(
            path.last().and_then(|key| line_of(text, key)),
            &problem,
            example,
        )
    })?;
    let header: BTreeSet<String> = records.iter().flat_map(Record::keys).cloned().collect();
    let Some(columns) = Columns::from_header(header.iter().map(String::as_str)) else {
        return Err(invalid(
            None,
            "no instance types found that have a price",
            example,
        ));
    };
    let row = |mut record: Record| Row {
        line: None,
        cells: header
            .iter()
            .map(|column| record.remove(column).unwrap_or_default())
            .collect(),
    };
    Table {
        columns,
        rows: records.into_iter().map(row).collect(),
        example,
    }
    .into_types(text)
}

/// Parses the text. Several JSON values, such as the pages of a response, become a list.
fn document(text: &str, is_json: bool) -> Result<Value, Malformed> {
    let yaml = || full_yaml::read_erased(text, PhantomData::<Value>);
    if !is_json {
        return yaml();
    }
    match serde_json::Deserializer::from_str(text)
        .into_iter()
        .collect::<Result<Vec<Value>, _>>()
    {
        Ok(mut values) if values.len() == 1 => Ok(values.remove(0)),
        Ok(values) => Ok(Value::Array(values)),
        // YAML's flow style also has comments and trailing commas.
        Err(error) => yaml().map_err(|_| {
            let message = error.to_string();
            let message = match message
                .rsplit_once(" at line ")
                .map_or(&*message, |(message, _)| message)
            {
                "expected value" => "a value is missing, or a string has no quotes",
                _ if error.is_eof() => "the file ends before the last bracket or quote is closed",
                message => message,
            };
            Malformed::new(error.line().max(1) as u64, message)
        }),
    }
}

/// Returns whether a value is an object with an instance type and a price.
fn is_record(value: &Value) -> bool {
    let keys = value
        .as_object()
        .into_iter()
        .flatten()
        .filter(|(_, value)| !value.is_object() && !value.is_array());
    Columns::from_header(keys.map(|(key, _)| &**key)).is_some()
}

/// Returns whether a key only specifies the period of the prices below it.
fn is_period(key: &str) -> bool {
    period::hours(key).is_some() && columns::is_price(key)
}

fn text_of(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Null | Value::Object(_) => String::new(),
        other => other.to_string(),
    }
}

/// Finds the records in a value, which `path` leads to. Fails with the path of a value that has no meaning.
fn collect<'a>(
    value: &'a Value,
    path: &mut Vec<&'a str>,
    records: &mut Vec<Record>,
) -> Result<(), Vec<&'a str>> {
    let fields = match value {
        Value::Array(items) => {
            return items
                .iter()
                .try_for_each(|item| collect(item, path, records));
        }
        Value::Object(fields) => fields,
        price => {
            let mut record = from_path(path).ok_or_else(|| path.clone())?;
            record.insert("price".to_owned(), text_of(price));
            records.push(record);
            return Ok(());
        }
    };
    let cells = || {
        fields
            .iter()
            .map(|(key, value)| (key.clone(), text_of(value)))
    };
    if fields.contains_key("instance_type") && value["pricing"].is_object() {
        records.extend(vantage(value));
    } else if is_record(value) {
        records.push(cells().collect());
    } else if fields
        .iter()
        .any(|(key, value)| columns::is_price(key) && !value.is_object() && !value.is_array())
    {
        records.push(
            cells()
                .chain(from_path(path).ok_or_else(|| path.clone())?)
                .collect(),
        );
    } else {
        // In a response such as Azure's, the scalars next to the list describe the page.
        let has_list = fields.values().any(Value::is_array);
        let is_unit = |key: &str| columns::UNIT.contains(&&*cells::normalize(key));
        let unit = fields
            .iter()
            .find(|(key, _)| is_unit(key))
            .map(|(_, unit)| text_of(unit));
        for (key, child) in fields.iter().filter(|(key, _)| !is_unit(key)) {
            let first = records.len();
            if !DESCRIPTIVE_KEYS.contains(&&*cells::normalize(key))
                && (child.is_array() || child.is_object() || !has_list)
            {
                path.push(key);
                collect(child, path, records)?;
                path.pop();
            }
            if let Some(unit) = is_period(key).then_some(key).or(unit.as_ref()) {
                for record in records[first..]
                    .iter_mut()
                    .filter(|record| !record.keys().any(|key| is_unit(key)))
                {
                    record.insert("unit".to_owned(), unit.clone());
                }
            }
        }
    }
    Ok(())
}

/// Reads the instance type, and optionally the location and capacity type, from the keys of nested maps in any order.
fn from_path(path: &[&str]) -> Option<Record> {
    let keys = path
        .iter()
        .copied()
        .filter(|key| !GROUPING_KEYS.contains(&&*cells::normalize(key)) && !is_period(key));
    let (capacity_types, mut keys): (Vec<&str>, Vec<&str>) =
        keys.partition(|key| cells::capacity_type(key).is_some());
    keys.sort_by_key(|key| cells::type_likeness(key));
    let (name, location) = match keys[..] {
        [name] => (name, ""),
        [location, name] => (name, location),
        _ => return None,
    };
    let capacity_type = capacity_types.first().copied().unwrap_or_default();
    let cells = [
        ("instance_type", name),
        ("location", location),
        ("capacity_type", capacity_type),
    ];
    Some(
        cells
            .into_iter()
            .filter(|(_, cell)| !cell.is_empty())
            .map(|(key, cell)| (key.into(), cell.into()))
            .collect(),
    )
}

/// Returns one record for each region of an entry in Vantage's `instances.json`.
fn vantage(entry: &Value) -> impl Iterator<Item = Record> {
    entry["pricing"]
        .as_object()
        .into_iter()
        .flatten()
        .map(move |(region, systems)| {
            let linux = &systems["linux"];
            let spot = ["spot_avg", "spot", "spot_max"]
                .into_iter()
                .find_map(|key| linux.get(key));
            let cells =
                ["instance_type", "vCPU", "memory", "arch"].map(|key| (key, text_of(&entry[key])));
            let prices = [
                ("region", region.clone()),
                ("ondemand", text_of(&linux["ondemand"])),
                ("spot", spot.map(text_of).unwrap_or_default()),
            ];
            cells
                .into_iter()
                .chain(prices)
                .map(|(key, cell)| (key.to_owned(), cell))
                .collect()
        })
}
