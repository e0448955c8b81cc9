//! The pod that pulls a replacement's images, and what its kubelet reports. `machine::pre_pulls` steers it.

pub(crate) mod images;
pub(crate) mod manifest;
pub(crate) mod status;
#[cfg(test)]
mod tests;
