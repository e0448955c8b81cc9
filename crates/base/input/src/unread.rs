//! Which kinds were read, and why others were not.

use std::collections::BTreeMap;

use belay_messages::Unread;
use belay_objects::{InputContext, InputSource, Kind, Options};

use super::warnings::InputWarning;
use super::{Cluster, InputInfo, UnreadKind};

impl Cluster {
    /// Returns the inputs that could not be read, including the related kinds.
    pub fn unread(&self) -> impl Iterator<Item = &UnreadKind> {
        self.related
            .header
            .unread
            .iter()
            .chain(self.info.header.iter().flat_map(|header| &header.unread))
    }
}

impl InputInfo {
    /// Returns whether the kind was read. For a kind with no objects, this needs a header or an empty typed list.
    pub fn has_read(&self, kind: Kind) -> bool {
        self.kinds.contains(&kind)
            || self
                .header
                .as_ref()
                .is_some_and(|header| header.has_read(kind))
    }

    /// Returns the kinds that were read and how, Karpenter's metrics and Cluster Autoscaler's status.
    pub fn context(&self) -> InputContext {
        let karpenter_metrics = self
            .header
            .as_ref()
            .and_then(|header| header.karpenter_metrics.clone());

        InputContext {
            read_kinds: Kind::ALL
                .iter()
                .copied()
                .filter(|kind| self.has_read(*kind))
                .collect(),
            source: self.source(),
            karpenter_metrics: karpenter_metrics.unwrap_or_default(),
            autoscaler_status: self.autoscaler_status.clone(),
            group_priorities: self.group_priorities(),
            lacks_security_contexts: self.lacks_security_contexts,
        }
    }

    fn group_priorities(&self) -> Option<BTreeMap<String, i64>> {
        let configuration = self.autoscaler_priorities.as_ref()?;
        let status = self.autoscaler_status.as_ref()?;
        crate::priorities::by_group(configuration, status)
    }

    fn source(&self) -> InputSource {
        // Only Belay's own read of a cluster records a time, and that read lists the pods of all namespaces.
        let has_time = self
            .header
            .as_ref()
            .is_some_and(|header| header.taken_at.is_some());
        let failed_lists = Kind::ALL
            .iter()
            .copied()
            .filter(|kind| !self.has_read(*kind))
            .filter_map(|kind| {
                let reason = self.why_unread(kind.name())?;
                Some((kind, reason.to_owned()))
            })
            .collect();

        InputSource {
            is_dump: self.kinds.contains(&Kind::Pod) && !has_time,
            has_incomplete_file: self
                .input_warnings
                .iter()
                .any(InputWarning::is_known_incomplete),
            has_old_snapshot: self.has_old_snapshot,
            failed_lists,
        }
    }

    /// Returns the default options for the input's Kubernetes version.
    pub fn options(&self) -> Options {
        let kubernetes_version = self
            .header
            .as_ref()
            .and_then(|header| header.server_version.as_deref()?.parse().ok());
        Options {
            kubernetes_version,
            ..Options::default()
        }
    }

    /// Appends the reason, if known, to each entry in `unread`. `other_inputs` lists inputs that are not planner kinds,
    /// each with a message about its effect. They are added to `unread` if the header reports them as not read.
    pub fn add_unread_reasons(&self, other_inputs: &[(&str, &str)], unread: &mut Vec<Unread>) {
        for &(kind, message) in other_inputs {
            if self.why_unread(kind).is_some() {
                unread.push(Unread {
                    kind: kind.to_owned(),
                    message: message.to_owned(),
                });
            }
        }

        for entry in unread {
            if let Some(reason) = self.why_unread(&entry.kind) {
                entry.message = format!("{} ({reason})", entry.message);
            }
        }
    }

    /// Returns the reason why `kind` was not read, if known.
    pub fn why_unread(&self, kind: &str) -> Option<&str> {
        let header = self.header.as_ref()?;
        let unread = header.unread.iter().find(|unread| unread.kind == kind)?;
        Some(&unread.message)
    }
}
