//! The objects of `resource.k8s.io`. v1, v1beta2, v1beta1 and the DeviceTaintRule of v1alpha3 are read; v1 is written.

mod claim;
mod class;
mod slice;

pub use claim::{
    AllocationResult, CapacityRequirements, DeviceAllocationResult, DeviceClaim, DeviceConstraint,
    DeviceDerivedAttribute, DeviceRequest, DeviceRequestAllocationResult, DeviceSubRequest, DeviceToleration,
    ExactDeviceRequest, ResourceClaim, ResourceClaimConsumerReference, ResourceClaimSpec, ResourceClaimStatus,
    ResourceClaimTemplate, ResourceClaimTemplateSpec,
};
pub use class::{
    CelDeviceSelector, DeviceClass, DeviceClassSpec, DeviceSelector, DeviceTaintRule, DeviceTaintRuleSpec,
    DeviceTaintSelector,
};
pub use slice::{
    CapacityRequestPolicy, CapacityRequestPolicyRange, Counter, CounterSet, Device, DeviceAttribute, DeviceCapacity,
    DeviceCounterConsumption, DeviceTaint, ResourcePool, ResourceSlice, ResourceSliceSpec,
};

#[cfg(test)]
mod tests;
