//! The flag `--node-template` of `fit`, `template` and `forecast`.

use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{Context as _, anyhow, bail};
use belay_input::Source;
use belay_messages::WarningReason;
use belay_objects::{Object, Options};
use belay_scheduler::builder::SavedNodes;
use clap::{Args, ValueHint};

use super::UsageError;
use super::input::InputArgs;
use super::output::write_err;
use super::source::file_name;

#[derive(Debug, Args)]
pub(super) struct NodeTemplateArgs {
    /// Saved nodes that describe node groups without a Ready node.
    ///
    /// Include their ResourceSlices and static pods. Accepts every format of --from. Can be repeated. A forecast uses
    /// them only with --scale-up.
    #[arg(long = "node-template", value_name = "FILE", value_hint = ValueHint::AnyPath, help_heading = "Input")]
    node_templates: Vec<PathBuf>,
}

impl NodeTemplateArgs {
    /// Reads the saved nodes from the `--node-template` files. `is_stdin_taken` is set if a flag outside of `input`
    /// reads standard input.
    pub(super) fn load(
        &self,
        input: &InputArgs,
        is_stdin_taken: bool,
    ) -> anyhow::Result<Arc<SavedNodes>> {
        let paths = &self.node_templates;
        let sources: Vec<Source> = paths.iter().cloned().map(Source::from).collect();
        let stdin_readers = sources
            .iter()
            .filter(|source| **source == Source::Stdin)
            .count();
        let has_other_reader = is_stdin_taken || input.source.reads_stdin();
        if stdin_readers + usize::from(has_other_reader) > 1 {
            let problem = "standard input can be read only once: pass a file to --node-template";
            return Err(UsageError(problem.into()).into());
        }

        let options = Options {
            group_label: input.group_label.clone(),
            ..Options::default()
        };
        let mut saved = SavedNodes::default();
        for (path, source) in paths.iter().zip(sources) {
            let objects = read_objects(source).context("invalid --node-template")?;
            saved
                .add_file(&file_name(path), objects, &options)
                .map_err(|problem| anyhow!("--node-template {}: {problem}", path.display()))?;
        }

        if let Some(path) = paths.first()
            && saved.is_empty()
        {
            bail!(
                "--node-template {} has no Node; save one with `kubectl get nodes,resourceslices -o yaml`",
                path.display()
            );
        }
        Ok(Arc::new(saved))
    }
}

/// Returns the objects that describe nodes. An unreadable object or an incomplete file is an error, because a skipped
/// ResourceSlice would look like fewer devices.
fn read_objects(source: Source) -> anyhow::Result<Vec<Object>> {
    let mut objects = Vec::new();
    let info = belay_input::read(&[source], &mut |object| {
        if SavedNodes::uses(&object) {
            objects.push(object);
        }
    })?;

    let warnings = info.input_warnings();
    let mut messages: Vec<String> = warnings
        .iter()
        .map(|warning| warning.message.clone())
        .collect();
    let is_unreadable = warnings
        .iter()
        .any(|warning| warning.reason == WarningReason::UnreadableObject);
    if is_unreadable || info.context().source.has_incomplete_file {
        bail!("{}", messages.join(" "));
    }

    messages.extend(info.conflict.as_ref().map(ToString::to_string));
    for message in messages {
        write_err(format!("--node-template: {message}"));
    }
    Ok(objects)
}

#[cfg(test)]
mod tests;
