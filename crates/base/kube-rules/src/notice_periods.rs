//! How long after its notice a cloud provider terminates an instance, whether or not its pods have stopped.

use jiff::SignedDuration;

/// An AWS Spot instance, after its interruption notice.
pub const AWS_SPOT: SignedDuration = SignedDuration::from_mins(2);

/// An instance of an Auto Scaling group, with the lifecycle hook from the README of AWS Node Termination Handler.
pub const AWS_LIFECYCLE_HOOK: SignedDuration = SignedDuration::from_mins(5);

/// The part of a Google Spot VM's 30 seconds that the kubelet gives to non-critical pods. A VM with GPUs or TPUs can have
/// an hour under the same taint.
pub const GOOGLE_SPOT: SignedDuration = SignedDuration::from_secs(15);

/// The minimum for an Azure Spot VM (`Preempt` in the Scheduled Events documentation).
pub const AZURE_SPOT: SignedDuration = SignedDuration::from_secs(30);
