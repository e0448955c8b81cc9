//! `hostPath` of a volume. The path is not retained.

use std::path::Path;

use serde::{Deserialize, Serialize};

use crate::{is_default, or_default};

/// The directories of the operating system and of the kubelet, which every new node has again.
const SYSTEM_DIRECTORIES: [&str; 12] = [
    "/dev",
    "/etc",
    "/lib",
    "/proc",
    "/run",
    "/sys",
    "/usr/lib",
    "/usr/share/ca-certificates",
    "/usr/share/zoneinfo",
    "/var/lib/kubelet",
    "/var/log",
    "/var/run",
];

/// The directory in which udisks mounts external disks.
const REMOVABLE_MEDIA: &str = "/run/media";

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", from = "FullHostPath")]
pub struct HostPath {
    /// The path has the node's own files, and not an application's data.
    #[serde(skip_serializing_if = "is_default")]
    pub is_system: bool,
}

/// The volume as it appears in the API or in a snapshot.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct FullHostPath {
    #[serde(deserialize_with = "or_default")]
    path: String,
    is_system: bool,
}

impl From<FullHostPath> for HostPath {
    fn from(FullHostPath { path, is_system }: FullHostPath) -> Self {
        Self {
            is_system: is_system || is_in_system_directory(Path::new(&path)),
        }
    }
}

fn is_in_system_directory(path: &Path) -> bool {
    let mut directories = SYSTEM_DIRECTORIES.iter();
    directories.any(|directory| path.starts_with(directory)) && !path.starts_with(REMOVABLE_MEDIA)
}
