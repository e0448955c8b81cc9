//! Which kinds were read, and why others were not.

use belay_simulate::objects::Kind;
use belay_simulate::plan::Unread;
use belay_simulate::{Builder, Options};

use super::Read;

impl Read {
    /// The kind was read, even if there was no object of it: that only a snapshot and the cluster itself tell.
    pub fn has_read(&self, kind: Kind) -> bool {
        self.kinds.contains(&kind) || self.header.as_ref().is_some_and(|header| header.has_read(kind))
    }

    /// Tells a builder which kinds were read and what Karpenter says; the rules of the cluster's own release.
    pub fn configure_builder(&self, builder: &mut Builder) -> Options {
        Kind::ALL.iter().filter(|kind| self.has_read(**kind)).for_each(|kind| builder.has_read(*kind));
        let header = self.header.as_ref();
        builder.karpenter_metrics(header.and_then(|header| header.karpenter_metrics.clone()).unwrap_or_default());
        let kubernetes_version = header.and_then(|header| header.server_version.as_deref()?.parse().ok());
        Options { kubernetes_version, ..Options::default() }
    }

    /// Says of what is missing in the input also why, where that is known. `besides` are what is no kind of the planner's,
    /// and what cannot be told without each.
    pub fn add_unread_reasons(&self, besides: &[(&str, &str)], unread: &mut Vec<Unread>) {
        let besides = besides.iter().filter(|(kind, _)| self.why_unread(kind).is_some());
        unread.extend(besides.map(|&(kind, message)| Unread { kind: kind.to_owned(), message: message.to_owned() }));
        for unread in unread {
            if let Some(because) = self.why_unread(&unread.kind) {
                unread.message = format!("{} ({because})", unread.message);
            }
        }
    }

    /// Why the kind of this name was not read, where that is known.
    pub fn why_unread(&self, kind: &str) -> Option<&str> {
        let unread = self.header.iter().flat_map(|header| &header.unread);
        unread.into_iter().find(|unread| unread.kind == kind).map(|unread| unread.message.as_str())
    }
}
