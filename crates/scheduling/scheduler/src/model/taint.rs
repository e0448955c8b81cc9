//! Taints, and whether a pod tolerates them.

use belay_objects as objects;

use super::shape::{Toleration, TolerationOperator};
use crate::names::{Name, Names};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Taint {
    pub(crate) key: Name,
    pub(crate) value: Name,
    pub(crate) effect: Name,
}

impl Taint {
    pub(crate) fn from_object(names: &mut Names, taint: &objects::Taint) -> Self {
        Self::new(names, &taint.key, &taint.value, &taint.effect)
    }

    pub(crate) fn new(names: &mut Names, key: &str, value: &str, effect: &str) -> Self {
        Self {
            key: names.intern(key),
            value: names.intern(value),
            effect: names.intern(effect),
        }
    }

    /// Formats the taint as kubectl does.
    pub fn text(self, names: &Names) -> String {
        let key = names.text(self.key);
        let value = names.text(self.value);
        let effect = names.text(self.effect);
        if value.is_empty() {
            format!("{key}:{effect}")
        } else {
            format!("{key}={value}:{effect}")
        }
    }

    /// Returns whether the effect is `PreferNoSchedule`, which does not prevent scheduling.
    pub fn is_preference(self, names: &Names) -> bool {
        names.text(self.effect) == "PreferNoSchedule"
    }

    /// Returns whether any toleration matches (`k8s.io/api/core/v1/toleration.go`, `ToleratesTaint`).
    pub fn is_tolerated(self, names: &Names, tolerations: &[Toleration]) -> bool {
        tolerations
            .iter()
            .any(|toleration| self.is_tolerated_by(names, toleration))
    }

    #[inline]
    fn is_tolerated_by(self, names: &Names, toleration: &Toleration) -> bool {
        let matches_field =
            |tolerated: Name, actual: Name| !tolerated.is_some() || tolerated == actual;
        if !matches_field(toleration.effect, self.effect)
            || !matches_field(toleration.key, self.key)
        {
            return false;
        }

        let number = |name| names.text(name).parse::<i64>().ok();
        let numbers = || number(self.value).zip(number(toleration.value));
        match toleration.operator {
            TolerationOperator::Equal => toleration.value == self.value,
            TolerationOperator::Exists => true,
            TolerationOperator::Lt => numbers().is_some_and(|(taint, bound)| taint < bound),
            TolerationOperator::Gt => numbers().is_some_and(|(taint, bound)| taint > bound),
            TolerationOperator::Unknown => false,
        }
    }
}
