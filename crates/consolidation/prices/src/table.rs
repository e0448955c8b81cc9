//! Converts the rows of a price table to instance types.
//!
//! For periods above one hour, `1.180` is ambiguous. The decimal mark is inferred from the other prices, and then from
//! the sizes of the types. A row for a free distribution is used if its type has no row for Linux.

use std::collections::{BTreeMap, BTreeSet};

use belay_input::parsing::LineError;
use belay_kube_rules::labels::{CAPACITY_TYPE, REGION};
use belay_objects::Resources;

use super::cells::{self, ON_DEMAND, Price, SPOT};
use super::columns::{Columns, PriceColumn};
use super::{InstanceType, Offering, invalid, label, line_of, location, period};

/// No instance type costs this many dollars per vCPU and hour, and almost all cost more per month.
const MAX_PRICE_PER_CPU: f64 = 3.0;

/// An hourly price per vCPU that is more than 100 times below the usual on-demand price in dollars.
const MIN_PRICE_PER_CPU: f64 = 0.0002;

/// An hourly price per vCPU that is below spot prices, but above a thousandth of the prices of GPU types.
const THOUSANDS_THRESHOLD: f64 = 0.0007;

/// The relative difference that rounding can cause between the prices of one type for two periods.
const ROUNDING: f64 = 0.02;

/// A row of a table.
#[derive(Debug)]
pub(super) struct Row {
    /// Unknown for JSON and YAML.
    pub(super) line: Option<u64>,
    pub(super) cells: Vec<String>,
}

impl Row {
    /// Returns the trimmed cell, which is empty if the table or the row lacks the column.
    pub(super) fn cell(&self, index: Option<usize>) -> &str {
        index
            .and_then(|index| self.cells.get(index))
            .map_or("", |cell| cell.trim())
    }
}

/// A table in any format.
#[derive(Debug)]
pub(super) struct Table {
    pub(super) columns: Columns,
    pub(super) rows: Vec<Row>,
    /// Valid input in the same format, for errors.
    pub(super) example: &'static str,
}

/// Where and how an instance type is offered.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct OfferingKey {
    /// Empty if the price applies to all locations.
    location: String,
    /// `None` if the price applies to all capacity types.
    capacity_type: Option<&'static str>,
}

/// An hourly price, and the row that has it.
#[derive(Clone, Copy)]
struct RowPrice<'a> {
    price: f64,
    row: &'a Row,
}

/// The prices of one instance type.
type Prices<'a> = BTreeMap<OfferingKey, RowPrice<'a>>;

impl Table {
    /// Returns the types that have a price for Linux, sorted by name. `text` is the input, for the line numbers of
    /// errors.
    pub(super) fn into_types(self, text: &str) -> Result<Vec<InstanceType>, LineError> {
        self.check_price_column()?;

        let rows = self.linux_rows();
        let mark = self.decimal_mark(&rows);
        let mut prices_by_type: BTreeMap<String, Prices<'_>> = BTreeMap::new();
        for row in &rows {
            let name = self.name(row);
            let prices = prices_by_type.entry(cells::type_name(name)).or_default();
            if let Err(problem) = self.add_prices(row, mark, prices) {
                let line = row.line.or_else(|| line_of(text, name));
                let problem = format!("instance type {name:?} {problem}");
                return Err(invalid(line, &problem, self.example));
            }
        }

        let types: Vec<_> = prices_by_type
            .into_iter()
            .filter_map(|(name, prices)| self.instance_type(&name, &prices))
            .collect();
        if types.is_empty() {
            return Err(self.no_price_error(&rows));
        }
        Ok(types)
    }

    /// Fails if it is unclear which column has the price, or for which period.
    fn check_price_column(&self) -> Result<(), LineError> {
        let columns = &self.columns;
        if let Some(first) = columns.price
            && let Some(second) = columns.rival_price
        {
            let problem = format!(
                "columns {} and {} could both be the price, so name one of them on_demand_price",
                first.index + 1,
                second + 1
            );
            return Err(invalid(None, &problem, self.example));
        }

        if let Some(column) = columns.price.or(columns.spot_price)
            && self.looks_monthly(column)
        {
            let problem = "the prices are too high for an hour, so name their column price_per_month or price_per_hour";
            return Err(invalid(None, problem, self.example));
        }

        Ok(())
    }

    /// Returns the error for a table in which none of the `linux_rows` has a price.
    fn no_price_error(&self, linux_rows: &[&Row]) -> LineError {
        let problem = "no Linux instance type has a price above 0";
        if linux_rows.is_empty()
            && let Some(skipped) = self.rows.iter().find(|row| self.is_instance(row))
        {
            let os = skipped.cell(self.columns.os);
            let problem =
                format!("{problem}, because rows with the operating system {os:?} are skipped");
            return invalid(None, &problem, self.example);
        }
        invalid(None, problem, self.example)
    }

    /// Returns a row's instance type as it is written.
    fn name<'a>(&self, row: &'a Row) -> &'a str {
        row.cell(Some(self.columns.name))
    }

    /// Returns whether a column without a period has prices that most types could not have per hour.
    pub(super) fn looks_monthly(&self, column: PriceColumn) -> bool {
        if column.hours.is_some() {
            return false;
        }

        let (high, low): (Vec<f64>, Vec<f64>) = self
            .rows
            .iter()
            .filter_map(|row| self.price_per_cpu(row, column))
            .partition(|price| *price > MAX_PRICE_PER_CPU);
        high.len() > low.len()
    }

    /// Returns a row's price per vCPU, if the row has no unit and the name of its type shows the size.
    fn price_per_cpu(&self, row: &Row, column: PriceColumn) -> Option<f64> {
        let cpus = belay_objects::InstanceType::cpus_from_name(self.name(row))?;
        if period::unit_hours(row.cell(self.columns.unit)).is_some() {
            return None;
        }

        let price = Price::parse(row.cell(Some(column.index)), 1.0)?;
        let hourly = price.per_hour('.')?;
        Some(hourly / f64::from(cpus))
    }

    /// Returns the rows for Linux. The row of a free distribution is used only if its type has no row for plain Linux.
    fn linux_rows(&self) -> Vec<&Row> {
        let os = self.columns.os;
        let (mut rows, others): (Vec<&Row>, Vec<&Row>) = self
            .rows
            .iter()
            .filter(|row| self.is_instance(row))
            .partition(|row| cells::is_plain_linux(row.cell(os)));

        let linux_types: BTreeSet<&str> = rows.iter().map(|row| self.name(row)).collect();
        for row in others {
            if !linux_types.contains(self.name(row)) && cells::is_free_distribution(row.cell(os)) {
                rows.push(row);
            }
        }

        rows
    }

    /// Infers the decimal mark of numbers such as `1.180` from the unambiguous prices, or otherwise with
    /// [`Self::plausible_mark`].
    fn decimal_mark(&self, rows: &[&Row]) -> Option<char> {
        let mut marks = BTreeSet::new();
        let mut ambiguous = Vec::new();
        for column in [self.columns.price, self.columns.spot_price]
            .into_iter()
            .flatten()
        {
            for row in rows {
                let Ok(price) = self.price(row, column) else {
                    continue;
                };
                if let Some(mark) = price.decimal_mark() {
                    marks.insert(mark);
                } else if price.ambiguous_separator().is_some() {
                    ambiguous.push((row, price));
                }
            }
        }
        if let Some(mark) = unanimous(&marks) {
            return Some(mark);
        }

        let votes = ambiguous
            .iter()
            .filter_map(|(row, price)| self.plausible_mark(row, price))
            .collect();
        unanimous(&votes)
    }

    /// Returns the decimal mark that makes an ambiguous price plausible for the size of its type.
    fn plausible_mark(&self, row: &Row, price: &Price) -> Option<char> {
        let separator = price.ambiguous_separator()?;
        // The size cannot decide a monthly `10,512`, because the currency can be yen. It is read as thousands.
        if separator == ',' && price.hours >= period::MONTH {
            return Some('.');
        }
        let Some(cpus) = self.cpus(row) else {
            // The numbers of JSON and YAML have a decimal point.
            return row.line.is_none().then_some('.');
        };

        let price_if_decimal = price.per_hour(separator)?;
        if price_if_decimal >= cpus * THOUSANDS_THRESHOLD {
            Some(separator)
        } else {
            Some(cells::other_separator(separator))
        }
    }

    /// Returns the vCPUs with which a row's price is compared.
    fn cpus(&self, row: &Row) -> Option<f64> {
        let name = cells::type_name(self.name(row));
        if let Some(cpus) = belay_objects::InstanceType::general_purpose_cpus(&name) {
            return Some(cpus);
        }

        let cpus = cells::cpus(row.cell(self.columns.cpus))?;
        Some(cpus.milli() as f64 / 1000.0)
    }

    /// Parses a row's price, with the period of its cell, its row or its column.
    fn price(&self, row: &Row, column: PriceColumn) -> Result<Price, String> {
        let unit = row.cell(self.columns.unit);
        if cells::is_per_resource(unit) {
            return Err(format!(
                "has the unit {unit:?}, but expected the price of a whole instance"
            ));
        }

        let row_hours = period::unit_hours(unit);
        if let Some(row_hours) = row_hours
            && let Some(column_hours) = column.hours
            && row_hours.total_cmp(&column_hours).is_ne()
        {
            return Err(format!(
                "has the unit {unit:?}, which contradicts the name of the price column"
            ));
        }

        let cell = row.cell(Some(column.index));
        let default_hours = row_hours.or(column.hours).unwrap_or(1.0);
        Price::parse(cell, default_hours).ok_or_else(|| not_a_price(cell))
    }

    /// Returns a row's price per hour. `mark` is the table's decimal mark, if it is known.
    fn hourly_price(
        &self,
        row: &Row,
        column: PriceColumn,
        mark: Option<char>,
    ) -> Result<f64, String> {
        let cell = row.cell(Some(column.index));
        let price = self.price(row, column)?;
        if mark.is_none() && price.ambiguous_separator().is_some() {
            return Err(format!(
                "has the ambiguous price {cell:?}, so remove thousands separators or write four decimals"
            ));
        }

        price
            .per_hour(mark.unwrap_or('.'))
            .ok_or_else(|| not_a_price(cell))
    }

    /// Returns `false` for repeated headers, totals, and Azure's other products and terms.
    fn is_instance(&self, row: &Row) -> bool {
        let name = cells::normalize(self.name(row));
        let is_blank_or_total = matches!(name.as_str(), "" | "total" | "sum");
        let is_header = self.columns.names.get(self.columns.name) == Some(&name);
        !is_blank_or_total && !is_header && !self.is_other_azure_price(row)
    }

    /// Returns whether the table is from Azure's price list.
    fn is_azure(&self) -> bool {
        self.columns.position("armskuname").is_some()
    }

    /// Applies the filters of `pkg/providers/pricing/pricing.go` in Azure/karpenter-provider-azure.
    fn is_other_azure_price(&self, row: &Row) -> bool {
        if !self.is_azure() {
            return false;
        }

        let cell = |column| row.cell(self.columns.position(column));
        let product = cell("productname");
        let is_other_product =
            product.ends_with("Windows") || product.replace(' ', "").contains("CloudServices");
        let is_low_priority = ["metername", "skuname"]
            .into_iter()
            .any(|column| cell(column).ends_with("Low Priority"));
        let is_other_term = ["type", "pricetype"]
            .into_iter()
            .any(|column| !matches!(cell(column), "" | "Consumption"));
        is_other_product || is_low_priority || is_other_term
    }

    /// Returns the capacity type of a row's main price, or `None` if the price applies to all capacity types.
    fn capacity_type(&self, row: &Row) -> Result<Option<&'static str>, String> {
        let columns = &self.columns;
        let stated = row.cell(columns.capacity_type);
        if !stated.is_empty() {
            return match cells::capacity_type(stated) {
                Some(capacity_type) => Ok(Some(capacity_type)),
                None => Err(format!(
                    "has the capacity type {stated:?}, but expected on-demand, spot or reserved"
                )),
            };
        }

        let has_spot_name = ["skuname", "metername"]
            .iter()
            .any(|name| row.cell(columns.position(name)).ends_with(" Spot"));
        if has_spot_name || self.spot_flag(row) == Some(true) {
            return Ok(Some(SPOT));
        }

        let has_on_demand_column = columns
            .price
            .and_then(|column| columns.names.get(column.index))
            .is_some_and(|name| name.contains("ondemand"));
        let is_on_demand = columns.spot_price.is_some() || self.is_azure() || has_on_demand_column;
        Ok(is_on_demand.then_some(ON_DEMAND))
    }

    /// Returns whether the row is for spot, if the spot column has a flag such as `true` instead of a price.
    fn spot_flag(&self, row: &Row) -> Option<bool> {
        let index = self.columns.spot_price?.index;
        let name = self.columns.names.get(index)?;
        if !matches!(name.as_str(), "spot" | "isspot" | "preemptible") {
            return None;
        }

        match row.cell(Some(index)).to_lowercase().as_str() {
            "true" | "yes" | "1" => Some(true),
            "false" | "no" | "0" => Some(false),
            _ => None,
        }
    }

    /// Adds a row's main price and its spot price to the `prices` of its type. Skips a price that is blank or 0.
    fn add_prices<'a>(
        &self,
        row: &'a Row,
        mark: Option<char>,
        prices: &mut Prices<'a>,
    ) -> Result<(), String> {
        let columns = &self.columns;
        let mut extra_cells = row.cells.iter().skip(columns.names.len());
        if extra_cells.any(|cell| !cell.trim().is_empty()) {
            return Err(
                "has more cells than the table has columns, so check for a decimal comma"
                    .to_owned(),
            );
        }

        let location = self.location(row);
        let main_capacity_type = self.capacity_type(row)?;
        let spot_column = match self.spot_flag(row) {
            Some(_) => None,
            None => columns.spot_price,
        };

        for (column, capacity_type) in [
            (columns.price, main_capacity_type),
            (spot_column, Some(SPOT)),
        ] {
            let Some(column) = column else {
                continue;
            };
            if cells::is_blank(row.cell(Some(column.index))) {
                continue;
            }

            let price = self.hourly_price(row, column, mark)?;
            // Exports have 0 for a type that is not sold, which would otherwise look like a free replacement.
            if price <= 0.0 {
                continue;
            }
            let is_on_demand = capacity_type.is_none_or(|name| name == ON_DEMAND);
            if is_on_demand {
                self.check_minimum_price(row, price)?;
            }

            let key = OfferingKey {
                location: location.clone(),
                capacity_type,
            };
            let new = RowPrice { price, row };
            let chosen = match prices.get(&key) {
                Some(earlier) => self.resolve_duplicate(*earlier, new)?,
                None => new,
            };
            prices.insert(key, chosen);
        }

        Ok(())
    }

    /// Returns the label value of a row's most specific location, or an empty string if the row is for all locations.
    fn location(&self, row: &Row) -> String {
        let cell = self
            .columns
            .locations
            .iter()
            .map(|index| row.cell(Some(*index)))
            .find(|cell| !cell.is_empty());
        match cell {
            None | Some("*" | "all" | "any") => String::new(),
            Some(cell) => location::label_value(cell),
        }
    }

    /// Fails if an hourly on-demand price is implausibly low.
    fn check_minimum_price(&self, row: &Row, price: f64) -> Result<(), String> {
        if let Some(cpus) = self.cpus(row)
            && price < cpus * MIN_PRICE_PER_CPU
        {
            return Err(format!(
                "costs {price:.6} per hour, which is too low for its size, so check the period and the separators"
            ));
        }
        Ok(())
    }

    /// Chooses between two prices of one offering. The newer one wins. In a table without times, they must be equal,
    /// except for rounding if their units differ.
    fn resolve_duplicate<'a>(
        &self,
        earlier: RowPrice<'a>,
        later: RowPrice<'a>,
    ) -> Result<RowPrice<'a>, String> {
        let columns = &self.columns;
        if columns.time.is_some() {
            // ISO 8601 times in one time zone sort like their text.
            let is_newer = later.row.cell(columns.time) > earlier.row.cell(columns.time);
            return Ok(if is_newer { later } else { earlier });
        }

        let has_same_unit = later.row.cell(columns.unit) == earlier.row.cell(columns.unit);
        let tolerance = if has_same_unit { 0.0 } else { ROUNDING };
        if (later.price - earlier.price).abs() > later.price * tolerance {
            return Err(format!(
                "has two prices, {} and {}, for one region and capacity type",
                earlier.price, later.price
            ));
        }
        Ok(earlier)
    }

    /// Returns the type with these prices, or `None` if it has none. The row of its first offering describes it.
    fn instance_type(&self, name: &str, prices: &Prices<'_>) -> Option<InstanceType> {
        let row = prices.values().next()?.row;
        let architecture = cells::architecture(row.cell(self.columns.architecture));

        Some(InstanceType {
            name: name.to_owned(),
            offerings: prices
                .iter()
                .map(|(key, value)| offering(key, value.price))
                .collect(),
            architecture: architecture.unwrap_or_default().to_owned(),
            operating_systems: vec!["linux".to_owned()],
            resources: self.size(row).unwrap_or_default(),
            allocatable: None,
            resource_slices: Vec::new(),
        })
    }

    /// Returns the vCPUs and the memory of a row, if it has both.
    fn size(&self, row: &Row) -> Option<Resources> {
        let columns = &self.columns;
        let cpus = cells::cpus(row.cell(columns.cpus))?;
        let memory_column = columns.names.get(columns.memory?)?;
        let memory = cells::memory(row.cell(columns.memory), memory_column, cpus)?;
        Some(Resources::from([
            ("cpu".to_owned(), cpus),
            ("memory".to_owned(), memory),
        ]))
    }
}

fn offering(key: &OfferingKey, price: f64) -> Offering {
    let mut requirements = Vec::new();
    if !key.location.is_empty() {
        requirements.push(label(REGION, &key.location));
    }
    if let Some(capacity_type) = key.capacity_type {
        requirements.push(label(CAPACITY_TYPE, capacity_type));
    }

    Offering {
        price: Some(price),
        available: true,
        requirements,
    }
}

/// Returns the mark if there is exactly one.
fn unanimous(marks: &BTreeSet<char>) -> Option<char> {
    match marks.len() {
        1 => marks.first().copied(),
        _ => None,
    }
}

fn not_a_price(cell: &str) -> String {
    format!("has the price {cell:?}, but expected a positive number")
}
