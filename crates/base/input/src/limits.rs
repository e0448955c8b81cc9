//! Input limits that keep a file from exhausting memory. Each limit is above what real clusters need.

/// Maximum size of a file after decompression. kubectl writes 150,000 two-container pods as 1.0 GiB of YAML or 2.4 GiB
/// of JSON. The text is streamed, so only the objects use memory.
pub(super) const MAX_FILE_BYTES: u64 = 4 << 30;

/// Maximum compression ratio. Kubernetes objects compress by 20:1 to 60:1, but a gzip bomb can reach 1000:1.
pub(super) const MAX_COMPRESSION_RATIO: u64 = 200;

/// Decompressed size above which the ratio is enforced. Smaller input is harmless.
pub(super) const RATIO_CHECK_MIN_BYTES: u64 = 16 << 20;

/// Maximum size of one object's text. etcd limits objects to 1.5 MiB (`--max-request-bytes`), and indented text can be
/// several times larger.
pub const MAX_OBJECT_BYTES: usize = 64 << 20;

/// Maximum size of a YAML document that cannot be split into items.
pub(super) const MAX_DOCUMENT_BYTES: usize = 32 << 20;

/// Maximum size of such a document's items as JSON, after its aliases are expanded.
pub(super) const MAX_EXPANDED_BYTES: usize = 8 * MAX_DOCUMENT_BYTES;

/// Maximum size of the list items that are buffered until the list's `kind` is known.
pub(super) const MAX_UNTYPED_ITEM_BYTES: usize = 256 << 20;

/// Maximum total size of the stored objects, in snapshot form.
pub(super) const MAX_STORE_BYTES: usize = 1 << 30;

/// Maximum number of devices in all ResourceSlices. 5,000 nodes with eight GPUs and dynamic MIG have 1,040,000.
pub(super) const MAX_DEVICES: usize = 2_000_000;

/// Maximum number of pairs of a client and a Service that ConfigMaps add. A shared list of all Services makes that number
/// quadratic. With the longest names, a pair takes 153 bytes of a snapshot's header, which is one object.
pub(super) const MAX_CONFIG_MAP_DEPENDENCIES: usize = 250_000;

/// Maximum size of the headers between two members of a tar archive. Paths and extended attributes take a few KiB.
pub(super) const MAX_TAR_HEADER_BYTES: u64 = 1 << 20;

/// Maximum number of documents per file that may fail to be parsed as a whole. Each attempt can scan the rest of the file.
pub(super) const MAX_WHOLE_DOCUMENT_FAILURES: u8 = 8;

/// Maximum number of items that are skipped for an alias without an anchor. Each takes several attempts to parse.
pub(super) const MAX_UNRESOLVED_ALIASES: usize = 100;

/// Maximum number of objects or files that one warning lists.
pub const MAX_NAMES_PER_WARNING: usize = 20;

/// Maximum number of warnings that are kept from snapshots. One run of Belay adds at most one per type of finding.
pub(super) const MAX_SNAPSHOT_WARNINGS: usize = 100;

/// Maximum nesting depth of YAML values: more than any object needs, and small enough for a thread's stack.
pub(super) const MAX_DEPTH: usize = 64;

/// Maximum number of keys and values in one object, if it is parsed completely. etcd's limit permits far fewer.
pub(super) const MAX_VALUES: usize = 1_000_000;

/// Maximum nesting depth of lists.
pub(super) const MAX_LIST_DEPTH: u8 = 4;

/// Maximum size of one object in a manifest, which is parsed completely. The API server accepts 3 MiB of JSON.
pub(super) const MAX_MANIFEST_BYTES: usize = 8 << 20;

/// Maximum number of objects in manifests: the 20,000 pods that they can create, plus a few claims for each.
pub(super) const MAX_MANIFEST_OBJECTS: usize = 100_000;

/// The error for an alias expansion bomb.
pub(super) const EXPANSION_TOO_LARGE: &str = "YAML alias expansion exceeds the size limit";

/// The snapshot format that is written, and the newest that can be read. Increment it if an older version of Belay
/// would misinterpret a snapshot. Adding a field does not require that.
pub const FORMAT: u32 = 1;
