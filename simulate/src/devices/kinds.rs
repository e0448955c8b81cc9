//! Devices as selectors and constraints see them. What many devices have in common is kept once.

use std::collections::{BTreeSet, HashMap};
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use super::cel::Value;
use crate::Quantity;
use crate::objects::{Device, DeviceAttribute};

/// One of the two maps of a device.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(super) enum Table {
    Attributes,
    Capacity,
}

/// An attribute or a capacity, with its value.
#[derive(Debug)]
pub(super) struct Field {
    /// The same for equal ones.
    pub(super) number: u32,
    pub(super) table: Table,
    /// Absent where it is written without one, which stands for the driver's.
    domain: Option<Arc<str>>,
    pub(super) id: Arc<str>,
    /// Absent for a version that is none, and for a type that is not known yet.
    pub(super) value: Option<Value>,
    /// What constraints compare: a number for each of its values.
    pub(super) members: Box<[u32]>,
    pub(super) is_list: bool,
}

impl PartialEq for Field {
    fn eq(&self, other: &Self) -> bool {
        self.number == other.number
    }
}

impl Eq for Field {}

impl Hash for Field {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.number.hash(state);
    }
}

/// All that can be asked of a device.
#[derive(Debug, PartialEq, Eq, Hash)]
pub(super) struct Kind {
    pub(super) driver: Arc<str>,
    pub(super) allow_multiple_allocations: bool,
    pub(super) inferred_by: Option<BTreeSet<String>>,
    fields: Box<[Arc<Field>]>,
}

impl Kind {
    /// A name with its domain comes before the same without.
    pub(super) fn field(&self, table: Table, domain: &str, id: &str) -> Option<&Field> {
        let named = self.fields(table).filter(|(of, field)| *field.id == *id && ***of == *domain);
        named.map(|(_, field)| field).max_by_key(|field| field.domain.is_some())
    }

    /// Each with its domain.
    pub(super) fn fields(&self, table: Table) -> impl Iterator<Item = (&Arc<str>, &Field)> {
        let fields = self.fields.iter().filter(move |field| field.table == table);
        fields.map(|field| (field.domain.as_ref().unwrap_or(&self.driver), &**field))
    }
}

/// One value of an attribute. Versions are the same for a constraint only where their texts are.
#[derive(Debug, PartialEq, Eq, Hash)]
enum Member {
    Int(i64),
    Bool(bool),
    String(String),
    Version(String),
}

impl Member {
    /// The values, and whether they are a list.
    fn all_of(attribute: &DeviceAttribute) -> (Vec<Self>, bool) {
        let list: Vec<_> = (attribute.ints.iter().copied().map(Self::Int))
            .chain(attribute.bools.iter().copied().map(Self::Bool))
            .chain(attribute.strings.iter().cloned().map(Self::String))
            .chain(attribute.versions.iter().cloned().map(Self::Version))
            .collect();
        if !list.is_empty() {
            return (list, true);
        }
        let one = (attribute.int.map(Self::Int).or(attribute.bool.map(Self::Bool)))
            .or_else(|| attribute.string.clone().map(Self::String))
            .or_else(|| attribute.version.clone().map(Self::Version));
        (one.into_iter().collect(), false)
    }

    fn value(&self) -> Option<Value> {
        Some(match self {
            Self::Int(number) => Value::Int(*number),
            Self::Bool(truth) => Value::Bool(*truth),
            Self::String(text) => Value::text(text),
            Self::Version(text) => Value::Version(Arc::new(text.parse().ok()?)),
        })
    }
}

/// The fields of one name, by their values.
#[derive(Debug, Default)]
struct Named {
    attributes: HashMap<DeviceAttribute, Arc<Field>>,
    capacities: HashMap<Quantity, Arc<Field>>,
}

/// The kinds of all inventories.
#[derive(Debug, Default)]
pub(super) struct Kinds {
    pub(super) all: Vec<Arc<Kind>>,
    numbers: HashMap<Arc<Kind>, u32>,
    named: HashMap<String, Named>,
    members: HashMap<Member, u32>,
    fields: u32,
}

impl Kinds {
    /// The number of a device's kind.
    pub(super) fn intern(&mut self, driver: &Arc<str>, device: &Device) -> u32 {
        let mut fields = Vec::with_capacity(device.attributes.len() + device.capacity.len());
        fields.extend(device.attributes.iter().map(|(name, attribute)| self.attribute(name, attribute)));
        fields.extend(device.capacity.iter().map(|(name, capacity)| self.capacity(name, capacity.value)));
        let kind = Arc::new(Kind {
            driver: Arc::clone(driver),
            allow_multiple_allocations: device.allow_multiple_allocations,
            inferred_by: device.inferred_by.clone(),
            fields: fields.into(),
        });
        *self.numbers.entry(kind).or_insert_with_key(|kind| {
            self.all.push(Arc::clone(kind));
            self.all.len() as u32 - 1
        })
    }

    fn attribute(&mut self, name: &str, attribute: &DeviceAttribute) -> Arc<Field> {
        if let Some(known) = self.named.get(name).and_then(|named| named.attributes.get(attribute)) {
            return Arc::clone(known);
        }
        let (members, is_list) = Member::all_of(attribute);
        let value = if is_list {
            members.iter().map(Member::value).collect::<Option<_>>().map(Value::List)
        } else {
            members.first().and_then(Member::value)
        };
        let members = members.into_iter().map(|member| {
            let next = self.members.len() as u32;
            *self.members.entry(member).or_insert(next)
        });
        let field =
            Arc::new(Field { members: members.collect(), is_list, ..self.field(Table::Attributes, name, value) });
        self.named.entry(name.to_owned()).or_default().attributes.insert(attribute.clone(), Arc::clone(&field));
        field
    }

    fn capacity(&mut self, name: &str, amount: Quantity) -> Arc<Field> {
        if let Some(known) = self.named.get(name).and_then(|named| named.capacities.get(&amount)) {
            return Arc::clone(known);
        }
        let field = Arc::new(self.field(Table::Capacity, name, Some(Value::Quantity(amount))));
        self.named.entry(name.to_owned()).or_default().capacities.insert(amount, Arc::clone(&field));
        field
    }

    fn field(&mut self, table: Table, name: &str, value: Option<Value>) -> Field {
        let (domain, id) = name.split_once('/').map_or((None, name), |(domain, id)| (Some(domain.into()), id));
        self.fields += 1;
        Field { number: self.fields, table, domain, id: id.into(), value, members: Box::default(), is_list: false }
    }
}
