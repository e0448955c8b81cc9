//! The metric that reports failing watches.

use std::sync::Arc;

use prometheus_client::encoding::{EncodeLabelSet, EncodeLabelValue, LabelValueEncoder};
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

/// The metrics of all watches. The default is not exported. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct WatchMetrics {
    failing: Family<KindLabel, Gauge>,
}

impl WatchMetrics {
    pub fn register(registry: &mut Registry) -> Self {
        let metrics = Self::default();
        registry.register(
            "watch_failing",
            "1 if the watch for this kind is failing, otherwise 0. Common causes are a missing permission or an \
             unavailable API server. While a watch fails, Belay decides from cached data that may be stale",
            metrics.failing.clone(),
        );
        metrics
    }

    /// Returns the gauge that is 1 while the watch for this kind is failing.
    pub fn failing(&self, kind: Arc<str>) -> Gauge {
        self.failing
            .get_or_create_owned(&KindLabel { kind: Kind(kind) })
    }
}

/// The label that identifies a watch.
#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct KindLabel {
    kind: Kind,
}

/// The name of a watched kind. It is not static, because busy rules specify kinds at run time.
#[derive(Clone, Debug, Hash, PartialEq, Eq)]
struct Kind(Arc<str>);

impl EncodeLabelValue for Kind {
    fn encode(&self, encoder: &mut LabelValueEncoder<'_>) -> std::fmt::Result {
        (&*self.0).encode(encoder)
    }
}
