//! What a plan is made of: the cluster or what was written of it, what could be launched, and the configuration.

use std::path::Path;

use anyhow::Context as _;
use belay_simulate::Builder;
use belay_simulate::objects::Kind;
use belay_simulate::plan::{Plan, Unread};

use super::args::PlanArgs;
use crate::cluster::clock::Clock;
use crate::config::Consolidation;
use crate::snapshot::{Configuration, Read, instance_types, karpenter_metrics, read_to_string};

/// All that a plan is made of.
pub(super) struct Input {
    pub(super) cluster: belay_simulate::Cluster,
    pub(super) consolidation: Consolidation,
    about: Read,
}

impl Input {
    pub(super) async fn read(args: &PlanArgs) -> anyhow::Result<Self> {
        let configured = args.input.config.as_deref().map(load).transpose()?;
        let types = args.input.instance_types.as_deref().map(instance_types::load).transpose()?;
        if let Some(warning) = args.input.idle_gates() {
            crate::cli::output::write_err(warning);
        }
        let snapshot = args.input.source.read(&args.connect, &args.belay).await?;
        let about = snapshot.about.clone();
        let config = match configured {
            Some(config) => config,
            None => found(&about.configurations, &args.belay.belay_namespace)?.unwrap_or_default(),
        };
        let mut builder = Builder::default();
        builder.instance_types(types.unwrap_or_default().into_iter().map(Into::into).collect());
        snapshot.give(&mut |object| builder.take(object))?;
        Kind::ALL.iter().filter(|kind| about.has_read(**kind)).for_each(|kind| builder.has_read(*kind));
        let header = about.header.as_ref();
        builder.karpenter_metrics(header.and_then(|header| header.karpenter_metrics.clone()).unwrap_or_default());
        let taken = header.and_then(|header| header.taken_at);
        let now = args.input.at.or(taken).unwrap_or_else(Clock::wall);
        let cluster =
            builder.finish(now, args.input.options(header.and_then(|header| header.server_version.as_deref())));
        Ok(Self { cluster, consolidation: config, about })
    }

    /// Says of what is missing in the input also why, where that is known.
    pub(super) fn tell_why(&self, plan: &mut Plan) {
        let besides_objects = [
            (
                karpenter_metrics::KIND,
                "Karpenter's prices and its own failures are not known, unless --karpenter-metrics has them",
            ),
            (
                "ConfigMap",
                "Belay's configuration in the cluster is not known, its zoneBudgets included, unless --config has it",
            ),
        ];
        let unread = besides_objects.into_iter().filter(|(kind, _)| self.about.why_unread(kind).is_some());
        plan.unread.extend(unread.map(|(kind, message)| Unread { kind: kind.to_owned(), message: message.to_owned() }));
        for unread in &mut plan.unread {
            if let Some(because) = self.about.why_unread(&unread.kind) {
                unread.message = format!("{} ({because})", unread.message);
            }
        }
    }
}

fn load(path: &Path) -> anyhow::Result<Consolidation> {
    Ok(Consolidation::parse(path, &read_to_string(path)?)?)
}

/// Belay's configuration in the input: that of its namespace, where there are several.
fn found(configurations: &[Configuration], namespace: &str) -> anyhow::Result<Option<Consolidation>> {
    let ours = configurations.iter().find(|one| one.namespace == namespace).or(configurations.first());
    let parse = |one: &Configuration| {
        let name = format!("ConfigMap {}/{}", one.namespace, one.name);
        Consolidation::parse(Path::new(&name), &one.text).context("name another configuration with --config")
    };
    ours.map(parse).transpose()
}
