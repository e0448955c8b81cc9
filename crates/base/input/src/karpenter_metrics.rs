//! Parses prices and consolidation failures from Karpenter's metrics.
//!
//! The metric names come from `pkg/controllers/disruption/metrics.go` in Karpenter 1.15, and from
//! `pkg/controllers/metrics/metrics.go` and `pkg/providers/instancetype/metrics.go` in aws/karpenter-provider-aws.

#[cfg(test)]
mod tests;

use std::path::Path;

use belay_objects::{KarpenterMetrics, ReportedOffering, ReportedType};

use super::error::{Cause, LineError, ReadError};
use super::source::Source;

/// The kind under which the metrics appear in `unread`.
pub const KIND: &str = "KarpenterMetrics";

/// The error for text that contains no Karpenter metric.
pub const NO_METRICS: &str =
    "no Karpenter metrics found; expected the output of Karpenter's /metrics endpoint";

/// Reads a file that contains the output of Karpenter's `/metrics` endpoint.
///
/// # Errors
/// Fails if the file has no Karpenter metrics, or an invalid sample.
pub fn load(path: &Path) -> Result<KarpenterMetrics, ReadError> {
    read_file(path).map_err(|error| error.in_file(&path.display().to_string()))
}

fn read_file(path: &Path) -> Result<KarpenterMetrics, LineError> {
    let mut text = Source::Path(path.to_owned()).open()?;
    let mut samples = Samples::default();
    while text.byte(0)?.is_some() {
        let end = text.line_end(0)?;
        let line = text.rest().get(..end).unwrap_or_default();
        samples
            .add_line(line)
            .map_err(|problem| LineError::at(text.line(), Cause::Malformed(problem)))?;
        text.advance(end);
    }

    samples
        .finish()
        .ok_or_else(|| LineError::from(Cause::Malformed(NO_METRICS.to_owned())))
}

/// A line-by-line parser for the Prometheus text format. Contains `None` until it reads a Karpenter metric.
#[derive(Default)]
pub struct Samples(Option<KarpenterMetrics>);

/// A function that records a sample. It returns `None` if the sample lacks a label.
type RecordFn = fn(&Sample<'_>, &mut KarpenterMetrics) -> Option<()>;

impl Samples {
    /// Returns the metrics, or `None` if no line was a Karpenter metric.
    pub fn finish(self) -> Option<KarpenterMetrics> {
        self.0
    }

    /// Reads one line, including its line feed.
    pub fn add_line(&mut self, line: &[u8]) -> Result<(), String> {
        let has_line_feed = line.ends_with(b"\n");
        let Some(line) = line.trim_ascii().strip_prefix(b"karpenter_") else {
            return Ok(());
        };
        let metrics = self.0.get_or_insert_default();

        let line = String::from_utf8_lossy(line);
        let (name, rest) = line.split_at(line.find(['{', ' ']).unwrap_or(line.len()));
        let Some(record) = recorder_for(name) else {
            return Ok(());
        };

        if has_line_feed
            && let Some(sample) = Sample::parse(rest)
            && record(&sample, metrics).is_some()
        {
            return Ok(());
        }
        Err(format!(
            "invalid sample of karpenter_{name}: missing label, value or trailing newline"
        ))
    }
}

/// Returns the function that records the samples of `karpenter_{name}`, or `None` if Belay does not use that metric.
fn recorder_for(name: &str) -> Option<RecordFn> {
    let record: RecordFn = match name {
        "voluntary_disruption_consolidation_timeouts_total" => {
            |sample, metrics| sample.add_to(&mut metrics.failures.timeouts)
        }
        "voluntary_disruption_failed_validations_total" => {
            |sample, metrics| sample.add_to(&mut metrics.failures.failed_validations)
        }
        "voluntary_disruption_queue_failures_total" => {
            |sample, metrics| sample.add_to(&mut metrics.failures.failed_launches)
        }
        "cloudprovider_instance_type_cpu_cores" => |sample, metrics| {
            sample.instance_type(metrics)?.cpu_cores = sample.value as u32;
            Some(())
        },
        "cloudprovider_instance_type_memory_bytes" => |sample, metrics| {
            sample.instance_type(metrics)?.memory_bytes = sample.value as u64;
            Some(())
        },
        "cloudprovider_instance_type_offering_available" => |sample, metrics| {
            sample.offering(metrics)?.available = sample.value > 0.0;
            Some(())
        },
        // Karpenter reports 0 if the price is unknown.
        "cloudprovider_instance_type_offering_price_estimate" => |sample, metrics| {
            sample.offering(metrics)?.price = (sample.value > 0.0).then_some(sample.value);
            Some(())
        },
        _ => return None,
    };
    Some(record)
}

/// The labels and value of a sample. Assumes that no label value in these metrics has a comma or quotation mark.
struct Sample<'a> {
    labels: &'a str,
    value: f64,
}

impl<'a> Sample<'a> {
    fn parse(text: &'a str) -> Option<Self> {
        let (labels, rest) = text.strip_prefix('{')?.rsplit_once('}')?;
        let value: f64 = rest.split_whitespace().next()?.parse().ok()?;
        value.is_finite().then_some(Self { labels, value })
    }

    fn label(&self, key: &str) -> Option<&'a str> {
        self.labels.split(',').find_map(|pair| {
            pair.trim()
                .strip_prefix(key)?
                .strip_prefix("=\"")?
                .strip_suffix('"')
        })
    }

    /// Adds the value to `count` for single-node and multi-node consolidation, which move pods as Belay's plans do.
    /// Ignores the samples for empty and drifted nodes.
    fn add_to(&self, count: &mut u64) -> Option<()> {
        if matches!(self.label("consolidation_type")?, "multi" | "single") {
            *count = count.saturating_add(self.value as u64);
        }
        Some(())
    }

    fn instance_type<'m>(&self, metrics: &'m mut KarpenterMetrics) -> Option<&'m mut ReportedType> {
        let name = self.label("instance_type")?;
        Some(metrics.instance_types.entry(name.to_owned()).or_default())
    }

    fn offering<'m>(&self, metrics: &'m mut KarpenterMetrics) -> Option<&'m mut ReportedOffering> {
        let instance_type = self.instance_type(metrics)?;
        let zone = self.label("zone")?;
        let zone_offerings = instance_type.offerings.entry(zone.to_owned()).or_default();
        let capacity_type = self.label("capacity_type")?;
        Some(zone_offerings.entry(capacity_type.to_owned()).or_default())
    }
}
