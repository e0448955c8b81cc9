//! Reads a cluster from files, directories and archives, and decides which failures are only warnings.

use std::cell::Cell;
use std::fs::File;
use std::io::Read;
use std::path::Path;

use super::archive::{self, Format, Member};
use super::documents::{Collector, FileState, read_file};
use super::error::{Cause, LineError, ReadError};
use super::source::{Ignore, InputFile, Source, unsupported};
use super::stream::{self, Progress, RatioLimit};
use super::warnings::{Finding, Findings};
use super::{Cluster, layout};

const NOT_AN_OBJECT: &str = "document has no `kind`, so it may be truncated or an error message";

/// Accumulates the objects and the warnings of all sources.
///
/// An unreadable file is a warning, unless its source has no readable object. An unreadable object is a warning, unless
/// no source has a readable one.
#[derive(Default)]
pub(super) struct ClusterReader {
    collector: Collector,
    findings: Findings,
    progress: Progress,
    /// The error of the current source's first unreadable or truncated file. That of a truncated archive replaces it.
    file_error: Option<ReadError>,
    /// The first unreadable object of all sources.
    object_error: Option<ReadError>,
}

impl ClusterReader {
    pub(super) fn new(progress: Progress) -> Self {
        Self {
            progress,
            ..Self::default()
        }
    }

    /// Makes the reader keep the objects that only a forecast reads.
    pub(super) fn with_related(mut self) -> Self {
        self.collector.related.is_enabled = true;
        self
    }

    /// Reads all sources, and returns the cluster.
    pub(super) fn read_all(
        mut self,
        sources: &[Source],
        ignore: &mut Ignore,
    ) -> Result<Cluster, ReadError> {
        Source::ensure_stdin_once(sources)?;
        for source in sources {
            self.read_source(source, ignore)?;
        }
        self.finish()
    }

    /// Reads a file, a directory or standard input.
    fn read_source(&mut self, source: &Source, ignore: &mut Ignore) -> Result<(), ReadError> {
        let stored = self.collector.store.len();
        let mut skipped = Vec::new();
        let files = source.files(ignore, &mut skipped)?;
        unsupported::report(&skipped, &mut self.findings);

        for file in files {
            let name = file.name();
            self.read_input_file(&name, &file)
                .map_err(|error| error.in_file(&name))?;
        }

        self.end_source(stored)
    }

    fn read_input_file(&mut self, name: &str, file: &InputFile) -> Result<(), LineError> {
        let input = file.open_bytes();
        if !file.in_directory {
            return self.read_named(name, input?, file.path());
        }

        let limit = RatioLimit::default();
        let input = input.map(|input| limit.count_input(input, &self.progress));
        self.read_member(name, input, &limit)
            .map_err(LineError::from)
    }

    /// Reads a stream as one source.
    pub(super) fn read_stream(&mut self, name: &str, input: impl Read) -> Result<(), ReadError> {
        let stored = self.collector.store.len();
        self.read_named(name, Box::new(input), None)
            .map_err(|error| error.in_file(name))?;
        self.end_source(stored)
    }

    /// Fails if a file was unreadable and the store still has only `stored` objects.
    fn end_source(&mut self, stored: usize) -> Result<(), ReadError> {
        match self.file_error.take() {
            Some(error) if self.collector.store.len() == stored => Err(error),
            _ => Ok(()),
        }
    }

    /// Returns the cluster. Fails if all objects were unreadable.
    pub(super) fn finish(self) -> Result<Cluster, ReadError> {
        match self.object_error {
            Some(error) if self.collector.store.len() == 0 => Err(error),
            _ => Ok(Cluster::from_collector(self.collector, self.findings)),
        }
    }

    /// Reads a file that the user specified, which can be an archive.
    fn read_named(
        &mut self,
        name: &str,
        input: Box<dyn Read + '_>,
        path: Option<&Path>,
    ) -> Result<(), LineError> {
        let limit = RatioLimit::default();
        let is_truncated = Cell::new(false);
        let input = limit.count_input(input, &self.progress);
        let input = limit.decompress(input)?;
        let input = stream::until_truncation(input, &is_truncated);

        let (prefix, input) = stream::peek(input, archive::SIGNATURE_BYTES)?;
        match Format::detect(&prefix) {
            Some(format) => self.read_archive(name, format, input, path, limit),
            None => self.read_text(name, input, false, &is_truncated),
        }
    }

    /// Reads the members of a tar archive from `input` within `limit`, or those of a ZIP archive from `path`.
    fn read_archive(
        &mut self,
        name: &str,
        format: Format,
        input: impl Read,
        path: Option<&Path>,
        limit: RatioLimit,
    ) -> Result<(), LineError> {
        // A ZIP archive has its index at the end, so reading it requires a regular file, which can seek.
        let zip = match (format, path.filter(|path| path.is_file())) {
            (Format::Tar, _) => None,
            (Format::Zip, Some(path)) => Some(File::open(path).map_err(Cause::Io)?),
            (Format::Zip, None) => return Err(Cause::ZipInPipe.into()),
        };
        let limit = match &zip {
            Some(file) => RatioLimit::for_size(file.metadata().map_err(Cause::Io)?.len()),
            None => limit,
        };

        let progress = self.progress.clone();
        let mut has_member = false;
        let mut on_member = |path: &str, member: Member<'_>| {
            let name = format!("{name}/{}", path.trim_start_matches("./"));
            match member {
                Member::File(content) => {
                    has_member = true;
                    self.read_member(&name, content, &limit)?;
                }
                Member::Skipped(finding) => self.findings.add_file(finding, &name, None),
            }
            Ok(())
        };
        let is_complete = match zip {
            Some(file) => {
                archive::read_zip(file, &limit, &progress, &mut on_member)?;
                true
            }
            None => archive::read_tar(input, &mut on_member)?,
        };

        if !is_complete {
            let error = LineError::from(Cause::Truncated("an archive"));
            self.findings.add_file(Finding::Truncated, name, None);
            self.file_error = Some(error.in_file(name));
        } else if !has_member {
            return Err(Cause::NoMember.into());
        }
        Ok(())
    }

    /// Reads a file of a directory or an archive. Fails only if the entire input must be rejected.
    fn read_member(
        &mut self,
        name: &str,
        input: Result<impl Read, Cause>,
        limit: &RatioLimit,
    ) -> Result<(), Cause> {
        if let Some(finding) = layout::partial_dump(name) {
            self.findings.add(finding);
        }
        if let Some(is_essential) = layout::collection_error(name) {
            self.findings.add_collection_error(name, is_essential);
            return Ok(());
        }

        let mark = self.collector.mark();
        let is_truncated = Cell::new(false);
        let result = match input.and_then(|input| limit.decompress(input)) {
            Ok(input) => {
                let input = stream::until_truncation(input, &is_truncated);
                self.read_text(name, input, true, &is_truncated)
            }
            Err(cause) => Err(cause.into()),
        };

        match result {
            Err(error) if error.cause.rejects_all_input() => return Err(error.cause),
            Err(error) => {
                self.collector.roll_back(mark);
                self.add_file_error(Finding::UnreadableFile, name, error);
            }
            Ok(()) => {}
        }
        Ok(())
    }

    /// Reads decompressed text, and records what was skipped. `is_truncated` is set if decompression ends early.
    fn read_text(
        &mut self,
        name: &str,
        input: impl Read,
        is_member: bool,
        is_truncated: &Cell<bool>,
    ) -> Result<(), LineError> {
        let stored = self.collector.store.len();
        let text = stream::decode(input);
        let has_content = read_file(text, &mut self.collector)?;
        let has_objects = self.collector.store.len() > stored;

        let mut file = std::mem::take(&mut self.collector.file);
        if is_truncated.get() {
            let cause = Cause::Gzip(std::io::ErrorKind::UnexpectedEof.into());
            file.skipped.truncation = Some(cause.into());
            // Do not report the unreadable text, because it is probably the incomplete last line.
            file.skipped.text = None;
        }

        let is_intact = file.skipped.is_empty();
        if !is_member && is_intact && file.objects == 0 {
            let cause = if has_content {
                Cause::NoKind
            } else {
                Cause::Empty
            };
            return Err(cause.into());
        }

        if is_intact && !has_content {
            self.findings.add_empty_file(name);
        }
        self.report_file(name, file, has_objects);
        Ok(())
    }

    /// Records the findings and the errors of a file. `has_objects` is set if the file added to the store.
    fn report_file(&mut self, name: &str, file: FileState, has_objects: bool) {
        let skipped = file.skipped;
        if file.is_cluster_info_dump {
            self.findings.add(Finding::ClusterInfoDump);
        }
        if file.may_be_truncated && has_objects && skipped.truncation.is_none() {
            self.findings.add_file(Finding::NoFinalNewline, name, None);
        }

        self.findings.add_objects(Some(name), &skipped);
        if let Some((_, error)) = skipped.objects.into_iter().next() {
            self.object_error.get_or_insert(error.in_file(name));
        }

        let message = file
            .message_line
            .map(|line| LineError::at(line, Cause::Malformed(NOT_AN_OBJECT.to_owned())));
        if let Some(error) = skipped.text.or(message) {
            self.add_file_error(Finding::UnreadableFile, name, error);
        }

        if let Some(error) = skipped.truncation {
            let finding = if has_objects {
                Finding::Truncated
            } else {
                Finding::UnreadableFile
            };
            self.add_file_error(finding, name, error);
        }
    }

    fn add_file_error(&mut self, finding: Finding, name: &str, error: LineError) {
        self.findings.add_file(finding, name, Some(&error));
        self.file_error.get_or_insert(error.in_file(name));
    }
}
