//! Renames the resources of a ResourceQuota, which can contain the names of classes and of extended resources.

use super::Rename;
use super::fields::rename_key;

/// What follows the name of a StorageClass or DeviceClass in a resource name.
const CLASS_DOMAINS: [&str; 2] = [".storageclass.storage.k8s.io/", ".deviceclass.resource.k8s.io/"];

/// The only object count with an API group that Belay evaluates.
const CLAIM_COUNT: &str = "count/resourceclaims.resource.k8s.io";

/// Replaces the names in a key of `spec.hard` or `status.used`.
pub(super) fn rename_resource(key: &str, names: &mut dyn Rename) -> String {
    for domain in CLASS_DOMAINS {
        if let Some((class, resource)) = key.split_once(domain) {
            return format!("{}{domain}{resource}", names.name(class));
        }
    }
    for prefix in ["requests.", "limits."] {
        if let Some(resource) = key.strip_prefix(prefix) {
            return format!("{prefix}{}", rename_key(resource, names));
        }
    }
    if key == CLAIM_COUNT { key.to_owned() } else { rename_key(key, names) }
}
