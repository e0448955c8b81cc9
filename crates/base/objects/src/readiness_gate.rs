//! The readiness gate with which a pod waits for an AWS load balancer.

use serde::{Deserialize, Deserializer, Serialize};

use crate::or_default;

/// How the condition type of the gate starts, with the AWS Load Balancer Controller and EKS Auto Mode.
pub const TARGET_HEALTH: &str = "target-health";

/// One of a pod's `readinessGates`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ReadinessGate {
    #[serde(default, deserialize_with = "or_default")]
    pub condition_type: String,
}

/// Reads only whether a load balancer has a gate. The rest of its type is the name of a binding.
pub(crate) fn target_health_gate<'de, D: Deserializer<'de>>(
    from: D,
) -> Result<Vec<ReadinessGate>, D::Error> {
    let mut gates: Vec<ReadinessGate> = or_default(from)?;
    gates.retain(|gate| gate.condition_type.starts_with(TARGET_HEALTH));
    gates.truncate(1);
    for gate in &mut gates {
        gate.condition_type.truncate(TARGET_HEALTH.len());
    }
    Ok(gates)
}
