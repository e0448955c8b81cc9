//! The entry point: simulates the cluster as it is, and then with the fixes of its findings.

use belay_objects::Options;
use belay_plan_types::{Warning, WarningReason};
use belay_simulate::Builder;
use belay_simulate::drain::NotFound;
use jiff::Timestamp;

use crate::changes::{self, Trial};
use crate::facts::Facts;
use crate::inventory::Inventory;
use crate::query::Query;
use crate::report::Forecast;
use crate::simulation::Simulation;
use crate::{fixes, harm};

/// Forecasts the drains or outages of a query. `builder` must be from [`Builder::for_evictions`].
///
/// Fails if the query specifies an unknown node, pool or zone, has an invalid selector, or selects no node.
pub fn forecast(
    builder: Builder,
    now: Timestamp,
    options: Options,
    mut facts: Facts,
    query: &Query,
) -> Result<Forecast, NotFound> {
    let simulation = Simulation { now, options, query };
    let warnings = std::mem::take(&mut facts.warnings);
    let objects = changes::can_create_pods(&facts, query).then(|| builder.clone());
    let model = simulation.model(builder)?;
    let inventory = Inventory::new(&model, facts.clone());
    let mut forecast = simulation.run(&inventory)?;
    harm::sort(&mut forecast.findings);
    let trial = Trial { simulation: &simulation, original: &inventory, facts: &facts, objects };
    changes::verify(&trial, &mut forecast)?;
    for finding in forecast.findings.iter_mut().filter(|_| facts.lacks_managers) {
        finding.fix = fixes::without_commands(&finding.fix);
    }
    if matches!(query, Query::Drain(drain) if drain.client.rollout.is_standalone) {
        for finding in &mut forecast.findings {
            finding.fix = fixes::without_surge_flag(&finding.fix);
        }
    }
    forecast.warnings.extend(warnings);
    forecast.warnings.extend(model.warnings());
    if simulation.adds_nodes() {
        let message = "New nodes are assumed to be available, because the input shows neither cloud quota nor \
                       capacity. Durations exclude the time to start surge nodes.";
        forecast.warnings.push(Warning::new(WarningReason::AssumedSetting, message));
    }
    forecast.warnings.sort();
    forecast.warnings.dedup();
    Ok(forecast)
}
