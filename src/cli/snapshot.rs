//! `belay snapshot`: writes what the planner reads into one file.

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
  belay snapshot --context production --anonymise --file cluster.json.gz
  belay snapshot --from must-gather --file cluster.json
  kubectl get nodes,pods -A -o yaml | belay snapshot --from -

Exit codes: 0 written, 1 the cluster or a file cannot be read, or nothing can be written, 2 the command line is not
understood.";

#[derive(Debug, Args)]
pub(super) struct SnapshotArgs {
    /// The file to write, compressed where its name ends in .gz; by default standard output.
    #[arg(short, long, value_name = "FILE", value_hint = ValueHint::FilePath)]
    file: Option<PathBuf>,
    /// Replace names by others that sort as the old ones did.
    #[arg(long)]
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
    let mut cluster = args.source.read(&args.connect, &args.belay).await?;
    for unread in cluster.about.header.iter().flat_map(|header| &header.unread) {
        super::output::write_err(format_args!("without {}: {}", unread.kind, unread.message));
    }
    if args.anonymise {
        cluster = cluster.anonymised()?;
    }
    match args.file.as_deref().filter(|file| *file != Path::new("-")) {
        Some(file) => save(&cluster, file).with_context(|| format!("cannot write {}", file.display())),
        None => match write(&cluster, io::stdout().lock()) {
            // Whoever reads has seen enough, as `head` does.
            Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
            result => result.context("cannot write to standard output"),
        },
    }
}

/// Writes a file. An older one stays until the new one is whole.
fn save(cluster: &Cluster, file: &Path) -> io::Result<()> {
    let is_packed = file.extension() == Some(OsStr::new("gz"));
    let write_into = |out: File| {
        if is_packed {
            let mut packed = GzEncoder::new(out, Compression::default());
            write(cluster, &mut packed)?;
            packed.finish()?.sync_all()
        } else {
            write(cluster, &out)?;
            out.sync_all()
        }
    };
    // What is there and no file, like a pipe, is written into as it is.
    if file.exists() && !file.is_file() {
        return write(cluster, File::options().write(true).open(file)?);
    }
    // Behind a link is the file that is meant, and who may read it stays as it is.
    let file = &file.canonicalize().unwrap_or_else(|_| file.to_owned());
    let mode = std::fs::metadata(file).map(|there| there.permissions());
    let mut unfinished = file.as_os_str().to_owned();
    unfinished.push(".unfinished");
    let create = || {
        let out = File::create(&unfinished)?;
        mode.map_or(Ok(()), |mode| out.set_permissions(mode))?;
        Ok(out)
    };
    let written = create().and_then(write_into).and_then(|()| std::fs::rename(&unfinished, file));
    if written.is_err() {
        let _ = std::fs::remove_file(&unfinished);
    }
    written
}

fn write(cluster: &Cluster, out: impl Write) -> io::Result<()> {
    let mut out = BufWriter::with_capacity(1 << 16, out);
    cluster.write(&mut out)?;
    out.flush()
}
