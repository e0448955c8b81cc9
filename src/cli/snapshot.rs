//! `belay snapshot`: saves the input of the simulation to one file.

use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use clap::{Args, ValueHint};
use flate2::Compression;
use flate2::write::GzEncoder;

use super::LogArgs;
use super::connect::{BelayNamespace, ConnectArgs};
use super::source::SourceArgs;
use belay_snapshot::Cluster;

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
    #[arg(long, visible_alias = "anonymize")]
    anonymise: bool,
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
        .read_with_related(&args.connect, &args.belay, None, &mut <_>::default())
        .await?;
    super::source::print_warnings(&cluster.info);
    for unread in cluster
        .info
        .header
        .iter()
        .flat_map(|header| &header.unread)
        .chain(&cluster.related.header.unread)
    {
        super::output::write_err(format_args!(
            "snapshot omits {}: {}",
            unread.kind, unread.message
        ));
    }
    if args.anonymise {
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

/// Writes the snapshot to a file. An existing file is replaced only after the new file is complete.
fn save(cluster: &Cluster, file: &Path) -> io::Result<()> {
    let is_gzip = file.extension() == Some(OsStr::new("gz"));
    let write_into = |out: File| {
        if is_gzip {
            let mut encoder = GzEncoder::new(out, Compression::default());
            write(cluster, &mut encoder)?;
            encoder.finish()?.sync_all()
        } else {
            write(cluster, &out)?;
            out.sync_all()
        }
    };
    // Write directly to special files, such as pipes.
    if file.exists() && !file.is_file() {
        return write(cluster, File::options().write(true).open(file)?);
    }
    // Follow symbolic links, and keep the permissions of the existing file.
    let file = &file.canonicalize().unwrap_or_else(|_| file.to_owned());
    let mode = std::fs::metadata(file).map(|existing| existing.permissions());
    let mut unfinished = file.as_os_str().to_owned();
    unfinished.push(".unfinished");
    let create = || {
        let out = File::create(&unfinished)?;
        mode.map_or(Ok(()), |mode| out.set_permissions(mode))?;
        Ok(out)
    };
    let result = create()
        .and_then(write_into)
        .and_then(|()| std::fs::rename(&unfinished, file));
    if result.is_err() {
        let _ = std::fs::remove_file(&unfinished);
    }
    result
}

fn write(cluster: &Cluster, out: impl Write) -> io::Result<()> {
    let mut out = BufWriter::with_capacity(1 << 16, out);
    cluster.write(&mut out)?;
    out.flush()
}
