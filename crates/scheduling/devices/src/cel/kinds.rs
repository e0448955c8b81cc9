//! Device kinds. A kind holds the properties of a device that selectors and constraints read. Devices with equal
//! properties can share a kind, and equal fields are stored once.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use belay_objects::{Device, DeviceAttribute, Quantity};

use super::value::{Table, Value};

/// An attribute or a capacity, with its value.
#[derive(Debug)]
pub(crate) struct Field {
    /// An ID that equal fields share.
    pub(crate) number: u32,
    pub(crate) table: Table,
    /// `None` for an unqualified name, which belongs to the driver's domain.
    domain: Option<Arc<str>>,
    pub(crate) id: Arc<str>,
    /// `None` for an invalid version or an unknown attribute type.
    pub(crate) value: Option<Value>,
    /// The individual values, which constraints compare.
    pub(crate) members: Arc<[Member]>,
    pub(crate) is_list: bool,
}

impl PartialEq for Field {
    fn eq(&self, other: &Self) -> bool {
        self.number == other.number
    }
}

/// The device properties that selectors can read.
#[derive(Debug, PartialEq)]
pub(crate) struct Kind {
    pub(crate) driver: Arc<str>,
    pub(crate) allow_multiple_allocations: bool,
    pub(crate) inferred_by: Option<BTreeSet<String>>,
    fields: Box<[Arc<Field>]>,
}

impl Kind {
    /// Looks up a field. A qualified name takes precedence over an unqualified one.
    pub(crate) fn field(&self, table: Table, domain: &str, id: &str) -> Option<&Field> {
        self.fields(table)
            .filter(|(field_domain, field)| *field.id == *id && ***field_domain == *domain)
            .map(|(_, field)| field)
            .max_by_key(|field| field.domain.is_some())
    }

    /// Returns the fields of a table, each with its domain.
    pub(crate) fn fields(&self, table: Table) -> impl Iterator<Item = (&Arc<str>, &Field)> {
        self.fields
            .iter()
            .filter(move |field| field.table == table)
            .map(|field| (field.domain.as_ref().unwrap_or(&self.driver), &**field))
    }
}

/// One value of an attribute. Constraints compare versions as strings.
#[derive(Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) enum Member {
    Int(i64),
    Bool(bool),
    String(Arc<str>),
    Version(Arc<str>),
}

impl Member {
    /// Returns an attribute's values, and whether the attribute is a list.
    fn all_of(attribute: &DeviceAttribute) -> (Arc<[Self]>, bool) {
        let to_string = |text: &String| Self::String(text.as_str().into());
        let to_version = |text: &String| Self::Version(text.as_str().into());

        let mut list = Vec::new();
        list.extend(attribute.ints.iter().copied().map(Self::Int));
        list.extend(attribute.bools.iter().copied().map(Self::Bool));
        list.extend(attribute.strings.iter().map(to_string));
        list.extend(attribute.versions.iter().map(to_version));
        if !list.is_empty() {
            return (list.into(), true);
        }

        let scalar = attribute
            .int
            .map(Self::Int)
            .or(attribute.bool.map(Self::Bool))
            .or_else(|| attribute.string.as_ref().map(to_string))
            .or_else(|| attribute.version.as_ref().map(to_version));
        (scalar.into_iter().collect(), false)
    }

    /// Converts the member to a CEL value. Returns `None` for an invalid version.
    fn value(&self) -> Option<Value> {
        Some(match self {
            Self::Int(number) => Value::Int(*number),
            Self::Bool(truth) => Value::Bool(*truth),
            Self::String(text) => Value::Text(Arc::clone(text)),
            Self::Version(text) => Value::Version(Arc::new(text.parse().ok()?)),
        })
    }
}

/// Returns the CEL value of an attribute with these members, or `None` if it has no valid value.
fn attribute_value(members: &[Member], is_list: bool) -> Option<Value> {
    if is_list {
        let items: Option<_> = members.iter().map(Member::value).collect();
        items.map(Value::List)
    } else {
        members.first().and_then(Member::value)
    }
}

/// The interned fields that share one name, keyed by value.
#[derive(Debug)]
struct FieldsByValue {
    domain: Option<Arc<str>>,
    id: Arc<str>,
    attributes: HashMap<(Arc<[Member]>, bool), Arc<Field>>,
    capacities: HashMap<Quantity, Arc<Field>>,
}

/// The device kinds of all inventories.
#[derive(Debug, Default)]
pub(crate) struct Kinds {
    pub(crate) all: Vec<Kind>,
    named: Vec<FieldsByValue>,
    /// The index in `named` of each field name.
    names: HashMap<String, usize>,
    /// The highest [`Field::number`]. Numbers start at 1, so that 0 can mean a missing field.
    field_count: u32,
}

impl Kinds {
    /// Returns the index of a device's kind, and adds the kind unless it equals that of `similar`.
    ///
    /// `similar` is a device that probably has the same fields, with its kind. Its fields are reused if they are equal,
    /// because comparing fields is cheaper than looking them up.
    pub(crate) fn add(
        &mut self,
        driver: &Arc<str>,
        device: &Device,
        similar: Option<(&Device, u32)>,
    ) -> u32 {
        let kind = Kind {
            driver: Arc::clone(driver),
            allow_multiple_allocations: device.allow_multiple_allocations,
            inferred_by: device.inferred_by.clone(),
            fields: self.intern_fields(device, similar),
        };
        if let Some((_, similar_kind)) = similar
            && self.all[similar_kind as usize] == kind
        {
            return similar_kind;
        }

        self.all.push(kind);
        self.all.len() as u32 - 1
    }

    /// Returns a device's attributes, followed by its capacities.
    fn intern_fields(
        &mut self,
        device: &Device,
        similar: Option<(&Device, u32)>,
    ) -> Box<[Arc<Field>]> {
        let mut fields = Vec::with_capacity(device.attributes.len() + device.capacity.len());

        let mut similar_attributes = similar.iter().flat_map(|(other, _)| &other.attributes);
        for (index, (name, attribute)) in device.attributes.iter().enumerate() {
            if let Some((_, kind)) = similar
                && similar_attributes.next() == Some((name, attribute))
            {
                fields.push(Arc::clone(&self.all[kind as usize].fields[index]));
            } else {
                fields.push(self.intern_attribute(name, attribute));
            }
        }

        if let Some((other, kind)) = similar
            && other.capacity == device.capacity
        {
            fields.extend_from_slice(&self.all[kind as usize].fields[other.attributes.len()..]);
        } else {
            for (name, capacity) in &device.capacity {
                fields.push(self.intern_capacity(name, capacity.value));
            }
        }

        fields.into()
    }

    fn intern_attribute(&mut self, name: &str, attribute: &DeviceAttribute) -> Arc<Field> {
        let index = self.intern_name(name);
        let named = &mut self.named[index];

        let entry = named.attributes.entry(Member::all_of(attribute));
        let field = entry.or_insert_with_key(|(members, is_list)| {
            self.field_count += 1;
            Arc::new(Field {
                number: self.field_count,
                table: Table::Attributes,
                domain: named.domain.clone(),
                id: Arc::clone(&named.id),
                value: attribute_value(members, *is_list),
                members: Arc::clone(members),
                is_list: *is_list,
            })
        });
        Arc::clone(field)
    }

    fn intern_capacity(&mut self, name: &str, amount: Quantity) -> Arc<Field> {
        let index = self.intern_name(name);
        let named = &mut self.named[index];

        let field = named.capacities.entry(amount).or_insert_with(|| {
            self.field_count += 1;
            Arc::new(Field {
                number: self.field_count,
                table: Table::Capacity,
                domain: named.domain.clone(),
                id: Arc::clone(&named.id),
                value: Some(Value::Quantity(amount)),
                members: Arc::default(),
                is_list: false,
            })
        });
        Arc::clone(field)
    }

    /// Returns the index of a field name in `named`, and adds the name if it is new.
    fn intern_name(&mut self, name: &str) -> usize {
        if let Some(index) = self.names.get(name) {
            return *index;
        }

        let (domain, id) = match name.split_once('/') {
            Some((domain, id)) => (Some(domain.into()), id),
            None => (None, name),
        };
        let index = self.named.len();
        self.named.push(FieldsByValue {
            domain,
            id: id.into(),
            attributes: HashMap::new(),
            capacities: HashMap::new(),
        });
        self.names.insert(name.to_owned(), index);
        index
    }
}
