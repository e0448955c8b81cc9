//! The `resource.k8s.io` objects. Reads v1, v1beta2, v1beta1 and the v1alpha3 DeviceTaintRule, and writes v1.

mod claim;
mod class;
mod interner;
mod shared;
mod slice;

pub use claim::{
    AllocationResult, CapacityRequirements, DeviceAllocationResult, DeviceClaim, DeviceConstraint,
    DeviceDerivedAttribute, DeviceRequest, DeviceRequestAllocationResult, DeviceSubRequest,
    DeviceToleration, ExactDeviceRequest, ResourceClaim, ResourceClaimConsumerReference,
    ResourceClaimSpec, ResourceClaimStatus, ResourceClaimTemplate, ResourceClaimTemplateSpec,
};
pub use class::{
    CelDeviceSelector, DeviceClass, DeviceClassSpec, DeviceSelector, DeviceTaintRule,
    DeviceTaintRuleSpec, DeviceTaintSelector,
};
pub use interner::DeviceInterner;
pub use shared::{SharedMap, SharedMapIter, SharedVec};
pub use slice::{
    CapacityRequestPolicy, CapacityRequestPolicyRange, Counter, CounterSet, Device,
    DeviceAttribute, DeviceCapacity, DeviceCounterConsumption, DeviceTaint, ResourcePool,
    ResourceSlice, ResourceSliceSpec,
};

#[cfg(test)]
mod tests;
