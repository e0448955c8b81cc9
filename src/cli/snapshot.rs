//! `belay snapshot`: saves the input of the simulation to one file.

use std::ffi::OsStr;
use std::fs::{File, Permissions};
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use clap::{Args, ValueHint};
use flate2::Compression;
use flate2::write::GzEncoder;

use super::LogArgs;
use super::connect::{BelayNamespace, ConnectArgs};
use super::output::write_err;
use super::source::{SourceArgs, print_warnings};
use belay_input::{Cluster, Ignore};

pub(super) const HELP: &str = "Examples:
  belay snapshot --file cluster.json.gz
  belay snapshot --context production --anonymize --file cluster.json.gz
  belay snapshot --from must-gather --file cluster.json
  kubectl get nodes,pods -A -o yaml | belay snapshot --from -

Exit codes:
  0  The snapshot was written.
  1  The input cannot be read, or the output cannot be written.
  2  Invalid arguments.";

#[derive(Debug, Args)]
pub(super) struct SnapshotArgs {
    /// File to write. It is compressed with gzip if its name ends in .gz. Defaults to standard output.
    #[arg(short, long, value_name = "FILE", value_hint = ValueHint::FilePath)]
    file: Option<PathBuf>,
    /// Replace every string and key that is not on a list of known ones with a generated name.
    ///
    /// The plan, fit and template commands give the same results, except for the names. Flags such as --group-label,
    /// and manifests, must use the new names. Review the file before you share it, because some values are kept.
    ///
    /// Kubernetes keywords, quantities, times, zones, regions, instance types and their hardware labels are kept, as
    /// are well-known keys, kinds and volume drivers. Other label values are kept if they are true or false, or numbers
    /// that a selector compares. CEL device selectors are kept, along with the drivers, attributes (including serial
    /// numbers and addresses), capacities and counters of devices.
    #[arg(long)]
    anonymize: bool,
    #[command(flatten)]
    source: SourceArgs,
    #[command(flatten)]
    connect: ConnectArgs,
    #[command(flatten)]
    belay: BelayNamespace,
    #[command(flatten)]
    pub(super) log: LogArgs,
}

pub(super) async fn run(args: SnapshotArgs) -> anyhow::Result<()> {
    let (mut cluster, _) = args
        .source
        .read_with_related(&args.connect, &args.belay, None, &mut Ignore::default())
        .await?;
    print_warnings(&cluster.info);
    print_omitted_kinds(&cluster);

    if args.anonymize {
        cluster.store_namespace_warnings();
        cluster = cluster.anonymised()?;
    }

    match args.file.as_deref().filter(|file| *file != Path::new("-")) {
        Some(file) => {
            save(&cluster, file).with_context(|| format!("cannot write {}", file.display()))
        }
        None => match write(&cluster, io::stdout().lock()) {
            // The reader closed the pipe, as `head` does.
            Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
            result => result.context("cannot write to standard output"),
        },
    }
}

fn print_omitted_kinds(cluster: &Cluster) {
    let scheduling_kinds = cluster.info.header.iter().flat_map(|header| &header.unread);
    let related_kinds = &cluster.related.header.unread;
    for unread in scheduling_kinds.chain(related_kinds) {
        write_err(format_args!(
            "snapshot omits {}: {}",
            unread.kind, unread.message
        ));
    }
}

/// Writes the snapshot to a file. An existing file is replaced only after the new file is complete.
fn save(cluster: &Cluster, file: &Path) -> io::Result<()> {
    let is_gzip = file.extension() == Some(OsStr::new("gz"));

    // Write directly to special files, such as pipes.
    if file.exists() && !file.is_file() {
        let out = File::options().write(true).open(file)?;
        return write_to_file(cluster, &out, is_gzip);
    }

    // Follow symbolic links, and keep the permissions of the existing file.
    let target = file.canonicalize().unwrap_or_else(|_| file.to_owned());
    let permissions = std::fs::metadata(&target)
        .ok()
        .map(|existing| existing.permissions());
    let mut unfinished = target.as_os_str().to_owned();
    unfinished.push(".unfinished");

    let result = write_new_file(cluster, Path::new(&unfinished), permissions, is_gzip)
        .and_then(|()| std::fs::rename(&unfinished, &target));
    if result.is_err() {
        let _ = std::fs::remove_file(&unfinished);
    }
    result
}

/// Creates a file with the snapshot, and flushes it to disk.
fn write_new_file(
    cluster: &Cluster,
    path: &Path,
    permissions: Option<Permissions>,
    is_gzip: bool,
) -> io::Result<()> {
    let out = File::create(path)?;
    if let Some(permissions) = permissions {
        out.set_permissions(permissions)?;
    }

    write_to_file(cluster, &out, is_gzip)?;
    out.sync_all()
}

fn write_to_file(cluster: &Cluster, out: &File, is_gzip: bool) -> io::Result<()> {
    if !is_gzip {
        return write(cluster, out);
    }

    let mut encoder = GzEncoder::new(out, Compression::default());
    write(cluster, &mut encoder)?;
    encoder.finish()?;
    Ok(())
}

fn write(cluster: &Cluster, out: impl Write) -> io::Result<()> {
    let mut out = BufWriter::with_capacity(1 << 16, out);
    cluster.write(&mut out)?;
    out.flush()
}

#[cfg(test)]
mod tests;
