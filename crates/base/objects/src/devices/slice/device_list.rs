//! Deserializes the devices of a ResourceSlice of any API version. In v1beta1, all fields except the name are under
//! `basic`.
//!
//! `#[serde(flatten)]` would need less code, but it buffers every device before it reads the fields.

use std::fmt;

use serde::de::value::{MapAccessDeserializer, StringDeserializer};
use serde::de::{DeserializeSeed, Error, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};

use super::{Device, SharedVec};
use crate::or_default;

/// The maximum number of devices in one slice, which keeps a single object from exhausting memory. The API allows 128
/// (`k8s.io/api/resource/v1/types.go`, `ResourceSliceMaxDevices`).
pub(in crate::devices) const MAX_SLICE_DEVICES: usize = 100_000;

/// Deserializes `spec.devices`.
pub(super) fn of_any_version<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<SharedVec<Device>, D::Error> {
    let DeviceList(devices) = or_default(deserializer)?;
    Ok(devices.into())
}

#[derive(Default)]
struct DeviceList(Vec<Device>);

impl<'de> Deserialize<'de> for DeviceList {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_seq(ListVisitor)
    }
}

struct ListVisitor;

impl<'de> Visitor<'de> for ListVisitor {
    type Value = DeviceList;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list of devices")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<DeviceList, A::Error> {
        let mut devices = Vec::new();
        while let Some(device) = items.next_element_seed(DeviceVisitor)? {
            if devices.len() == MAX_SLICE_DEVICES {
                return Err(Error::custom(format_args!(
                    "spec.devices exceeds the limit of {MAX_SLICE_DEVICES} devices per ResourceSlice"
                )));
            }
            devices.push(device);
        }
        Ok(DeviceList(devices))
    }
}

struct DeviceVisitor;

impl<'de> DeserializeSeed<'de> for DeviceVisitor {
    type Value = Device;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Device, D::Error> {
        deserializer.deserialize_map(self)
    }
}

impl<'de> Visitor<'de> for DeviceVisitor {
    type Value = Device;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a device")
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Device, A::Error> {
        let mut basic = None;
        let fields = WithoutBasic {
            map,
            basic: &mut basic,
        };
        let device = Device::deserialize(MapAccessDeserializer::new(fields))?;

        Ok(match basic {
            Some(basic) => Device {
                name: device.name,
                ..basic
            },
            None => device,
        })
    }
}

/// The fields of a device except `basic`, which is stored separately.
struct WithoutBasic<'a, A> {
    map: A,
    basic: &'a mut Option<Device>,
}

impl<'de, A: MapAccess<'de>> MapAccess<'de> for WithoutBasic<'_, A> {
    type Error = A::Error;

    fn next_key_seed<K: DeserializeSeed<'de>>(
        &mut self,
        seed: K,
    ) -> Result<Option<K::Value>, A::Error> {
        while let Some(key) = self.map.next_key::<String>()? {
            if key != "basic" {
                let key = StringDeserializer::<A::Error>::new(key);
                return seed.deserialize(key).map(Some);
            }
            *self.basic = self.map.next_value()?;
        }
        Ok(None)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, A::Error> {
        self.map.next_value_seed(seed)
    }
}
