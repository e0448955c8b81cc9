//! Dumps in gzip, tar, ZIP and UTF-16, including the kinds that only a forecast reads.
//!
//! Checksums would reject almost every mutation of an archive, so the input describes an archive instead. It has:
//!
//! 1. A line with the formats, innermost first, and the member's name, such as `tar.gz dump.yaml`.
//! 2. The dump.
//! 3. Optionally, a NUL byte and edits that corrupt the result.

use std::collections::BTreeSet;
use std::io::{self, Cursor, Write as _};

use belay_input::{Cluster, Progress, ReadError, RelatedKind, Source};
use flate2::write::GzEncoder;
use zip::write::SimpleFileOptions;

use super::{assert_one_line, split_first_line, text, utf16, with_file, written};

/// The first lines of the archives that must have the same objects as their dump.
pub const LOSSLESS: [&str; 7] = [
    "utf16 -",
    "gz -",
    "tar a.yaml",
    "tar.gz a.yaml",
    "gz.tar a.yaml.gz",
    "zip a.yaml",
    "zip64 a.yaml",
];

const MAX_FORMATS: usize = 3;

/// Checks that packing does not change the objects of a dump, and that any readable archive round-trips through a
/// snapshot. Returns the first line and the related kinds if the archive is readable.
pub fn check(data: &[u8]) -> Option<BTreeSet<&str>> {
    let (first_line, rest) = split_first_line(data)?;
    let (formats, member) = first_line.split_once(' ')?;
    let mut parts = rest.splitn(2, |byte| *byte == 0);
    let (dump, edits) = (parts.next()?, parts.next().unwrap_or_default());
    let mut formats = formats.split('.').take(MAX_FORMATS);
    let mut archive = formats
        .try_fold(dump.to_vec(), |bytes, format| pack(format, member, &bytes))
        .ok()?;
    corrupt(&mut archive, edits);

    let result = read(&archive);
    if edits.is_empty()
        && LOSSLESS.contains(&first_line)
        && text(dump).is_some()
        && let Ok(plain) = read(dump)
        && plain.info.input_warnings.is_empty()
    {
        assert_eq!(
            snapshot(result.as_ref().expect("a packed dump can be read")),
            snapshot(&plain)
        );
    }
    let cluster = result
        .inspect_err(|error| assert_one_line(&error.to_string()))
        .ok()?;
    let has_objects = |kind: &RelatedKind| cluster.related.objects(*kind).next().is_some();
    let kinds = RelatedKind::ALL
        .into_iter()
        .filter(has_objects)
        .map(RelatedKind::name);
    let mut reached: BTreeSet<&str> = kinds.collect::<BTreeSet<_>>();
    reached.insert(first_line);
    check_snapshot(cluster);
    Some(reached)
}

fn check_snapshot(cluster: Cluster) {
    let text = snapshot(&cluster);
    assert_eq!(
        snapshot(&read(text.as_bytes()).expect("a snapshot can be read")),
        text
    );
    // Only an invalid configuration can make anonymization fail.
    let has_configuration = !cluster.info.configurations.is_empty();
    match cluster.anonymised() {
        Ok(anonymized) => {
            drop(read(&written(&anonymized)).expect("an anonymized snapshot can be read"));
        }
        Err(error) => assert!(has_configuration, "{error}"),
    }
}

fn snapshot(cluster: &Cluster) -> String {
    String::from_utf8(written(cluster)).expect("a snapshot is UTF-8")
}

fn read(bytes: &[u8]) -> Result<Cluster, ReadError> {
    with_file(bytes, |path| {
        Cluster::read_with_related(&[Source::Path(path.to_owned())], &Progress::default())
    })
}

/// Packs `bytes` in memory. An unknown format leaves them unchanged.
fn pack(format: &str, member: &str, bytes: &[u8]) -> io::Result<Vec<u8>> {
    match format {
        "utf16" => Ok(utf16(&String::from_utf8_lossy(bytes))),
        "gz" => {
            let mut encoder = GzEncoder::new(Vec::new(), flate2::Compression::fast());
            encoder.write_all(bytes)?;
            encoder.finish()
        }
        "tar" => {
            let (mut archive, mut header) = (tar::Builder::new(Vec::new()), tar::Header::new_gnu());
            header.set_size(bytes.len() as u64);
            archive.append_data(&mut header, member, bytes)?;
            archive.into_inner()
        }
        "zip" | "zip64" => {
            let mut archive = zip::ZipWriter::new(Cursor::new(Vec::new()));
            archive.start_file(
                member,
                SimpleFileOptions::default().large_file(format == "zip64"),
            )?;
            archive.write_all(bytes)?;
            Ok(archive.finish()?.into_inner())
        }
        _ => Ok(bytes.to_vec()),
    }
}

/// Applies edits of three bytes: an offset and a new value. A final offset without a value truncates the archive.
fn corrupt(archive: &mut Vec<u8>, edits: &[u8]) {
    let length = archive.len();
    if length == 0 || edits.is_empty() {
        return;
    }
    let offset = |high, low| usize::from(u16::from_be_bytes([high, low])) % length;
    for edit in edits.chunks(3) {
        match *edit {
            [high, low, value] => archive[offset(high, low)] = value,
            [high, low] => archive.truncate(offset(high, low)),
            _ => {}
        }
    }
    // Repair the checksums of tar headers, so that the reader parses their fields.
    for block in archive.as_chunks_mut::<512>().0 {
        let mut header = tar::Header::from_byte_slice(block).clone();
        if header.as_gnu().is_some() {
            header.set_cksum();
            *block = *header.as_bytes();
        }
    }
}
