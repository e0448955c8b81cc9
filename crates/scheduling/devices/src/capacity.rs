//! Computes how much of a device's capacity a request consumes (`consumable_capacity.go` in the upstream allocator).

use belay_objects::{CapacityRequestPolicy, CapacityRequestPolicyRange, DeviceCapacity, Quantity};

/// Returns the requested amount, rounded up according to the `requestPolicy`, or `None` if the policy does not allow
/// it. A request without an amount consumes the policy's default, or the full capacity if there is none.
pub(super) fn consumed(
    capacity: &DeviceCapacity,
    requested: Option<Quantity>,
    is_fractional: bool,
) -> Option<Quantity> {
    let wanted = requested.unwrap_or(capacity.value);
    let amount = match (&capacity.request_policy, requested) {
        (None, _) => wanted,
        (Some(policy), None) if let Some(default) = policy.default => default,
        (Some(policy), _) => {
            let rounded = round_up(policy, wanted, is_fractional)?;
            // Only an explicit amount is rounded. The full capacity must be valid as it is.
            if requested.is_none() && rounded != wanted {
                return None;
            }
            rounded
        }
    };

    (amount >= Quantity::ZERO).then_some(amount)
}

/// Rounds an amount up to one that the policy allows. Returns `None` if the amount is too large for that.
fn round_up(
    policy: &CapacityRequestPolicy,
    wanted: Quantity,
    is_fractional: bool,
) -> Option<Quantity> {
    if let Some(range) = &policy.valid_range {
        let rounded = next_step(range, wanted, is_fractional)?;
        let is_in_range = range.max.is_none_or(|max| rounded <= max);
        return is_in_range.then_some(rounded);
    }

    if policy.valid_values.is_empty() {
        return Some(wanted);
    }
    policy
        .valid_values
        .iter()
        .copied()
        .find(|valid| *valid >= wanted)
}

/// Rounds an amount up to the range's minimum plus a multiple of its step. Without a positive step, only enforces the
/// minimum. Returns `None` on overflow.
fn next_step(
    range: &CapacityRequestPolicyRange,
    wanted: Quantity,
    is_fractional: bool,
) -> Option<Quantity> {
    let min = range.min.unwrap_or_default();
    if wanted < min {
        return Some(min);
    }
    let Some(step) = range.step.filter(|step| *step > Quantity::ZERO) else {
        return Some(wanted);
    };

    // Without DRAFractionalCapacityRange, all three values are first rounded up to integers.
    let to_milli = |amount: Quantity| {
        if is_fractional {
            amount.milli()
        } else {
            Quantity::from_units(amount.units()).milli()
        }
    };
    let min = to_milli(min);
    let step = to_milli(step);
    let wanted = to_milli(wanted);

    let above_min = wanted
        .abs_diff(min)
        .checked_next_multiple_of(step.unsigned_abs())?;
    min.checked_add_unsigned(above_min)
        .map(Quantity::from_milli)
}
