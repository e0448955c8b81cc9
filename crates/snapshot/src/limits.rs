//! How much is read, so that no file can take a machine's memory. Each limit is above what clusters have.

/// Bytes of text in one file, unpacked. 150,000 pods of two containers each are 1.0 GiB of YAML and 2.4 GiB of JSON, as
/// kubectl writes them; so many need no more memory than their objects, since text is not kept.
pub(super) const TEXT: u64 = 4 << 30;

/// How many times as long as its compressed text a file's text may be. Objects give 20 to 60 times as much; gzip can hide a
/// thousand times as much of nothing in particular.
pub(super) const UNPACKED: u64 = 200;

/// Bytes of text from which that counts: less is no burden.
pub(super) const UNPACKED_FROM: u64 = 16 << 20;

/// Bytes of text that are looked at in one piece: an object. etcd takes none of more than 1.5 MiB (`--max-request-bytes`),
/// and as indented text that may be some times as long.
pub(super) const PIECE: usize = 64 << 20;

/// Bytes of a YAML document that is read as a whole, because its parts do not stand for themselves.
pub(super) const DOCUMENT: usize = 32 << 20;

/// Bytes of a list's items that wait for the list to say what they are.
pub(super) const HELD: usize = 256 << 20;

/// Bytes of objects that are kept, each as short as a snapshot has it.
pub(super) const KEPT: usize = 1 << 30;

/// Lists in lists.
pub(super) const LISTS: u8 = 4;

/// Pods that manifests may make together: twice the 10,000 for which `belay fit` answers within seconds.
pub(super) const REPLICAS: u64 = 20_000;

/// Bytes of those pods, each as short as a snapshot has it: some ten times what so many usually are.
pub(super) const OF_REPLICAS: u64 = 256 << 20;

/// Objects of manifests that are kept: as many pods as may be asked about, and a few claims for each.
pub(super) const MANIFESTS: usize = 5 * REPLICAS as usize;
