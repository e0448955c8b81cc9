//! Finds the Deployment or Rollout of a pod whose ReplicaSet is not available.

use crate::labels::{ROLLOUT_HASH_LABEL, TEMPLATE_HASH_LABEL};

/// A kind that creates one ReplicaSet for each revision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ParentKind {
    Deployment,
    Rollout,
}

/// The controller of a ReplicaSet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Parent<'a> {
    pub kind: ParentKind,
    pub name: &'a str,
}

impl<'a> Parent<'a> {
    /// Derives the parent from the ReplicaSet's name, which is `<parent>-<template hash>`. `label` returns a label of
    /// the pod.
    pub fn derive(replica_set: &'a str, label: impl Fn(&str) -> Option<&'a str>) -> Option<Self> {
        let kinds = [
            (ParentKind::Deployment, TEMPLATE_HASH_LABEL),
            (ParentKind::Rollout, ROLLOUT_HASH_LABEL),
        ];
        kinds.into_iter().find_map(|(kind, key)| {
            let hash = label(key)?;
            let name = replica_set.strip_suffix(hash)?.strip_suffix('-')?;
            Some(Self { kind, name })
        })
    }
}
