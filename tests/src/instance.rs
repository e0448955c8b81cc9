//! The resources that isolate one test cluster from others on the machine: an octet of `127.0.0.0/8` and a work
//! directory.
//!
//! Linux responds on every address of `127.0.0.0/8`. The instance that owns the octet A has exclusive use of
//! `127.A.0.0/16`, so its processes and pods can listen on the usual ports without conflicts. A listener on
//! `127.A.0.1:61000` is the lock on the octet: the kernel grants it to one process, and frees it however that process
//! exits.
//!
//! A small shell process, the janitor, waits on a pipe for the owner to exit and then removes the work directory. It
//! holds a copy of the lock listener, so the octet cannot be claimed again until the directory is removed.

use std::io::ErrorKind;
use std::net::{Ipv4Addr, TcpListener};
use std::os::fd::OwnedFd;
use std::os::unix::fs::DirBuilderExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use anyhow::{Context as _, bail};

/// Port of the lock listener. It is the first port above Linux's default ephemeral range (32768 to 60999), so no
/// outgoing connection uses it.
const LOCK_PORT: u16 = 61000;

/// The highest octet that an instance can own. 251 is the second octet of the Service addresses (`10.251.0.0/16`), and
/// VPN software uses 254 and 255.
const LAST_OCTET: u8 = 250;

/// Environment variable that keeps the work directory (logs, audit log, certificates) after a run.
pub const KEEP_ENV: &str = "BELAY_E2E_KEEP";

/// Waits for EOF on standard input, then removes the directory `$0`. It retries, because processes that were killed
/// with the owner may briefly continue to write.
const JANITOR: &str = r#"
trap '' INT TERM HUP
read -r _
for _ in 1 2 3 4 5 6 7 8 9 10; do
  rm -rf -- "$0" 2>/dev/null && exit 0
  sleep 0.2
done
"#;

/// An octet of `127.0.0.0/8` and a work directory, both owned by this process.
#[derive(Debug)]
pub struct Instance {
    octet: u8,
    work_dir: PathBuf,
    janitor: Option<Child>,
    _lock: TcpListener,
}

impl Instance {
    /// Claims the lowest free octet and creates an empty work directory for it.
    ///
    /// # Errors
    /// If all octets are in use or the system's temporary directory is not writable.
    pub fn claim() -> anyhow::Result<Self> {
        for octet in 1..=LAST_OCTET {
            let lock = match TcpListener::bind((Ipv4Addr::new(127, octet, 0, 1), LOCK_PORT)) {
                Ok(lock) => lock,
                Err(error) if error.kind() == ErrorKind::AddrInUse => continue,
                Err(error) => {
                    return Err(error).with_context(|| {
                        format!("cannot listen on 127.{octet}.0.1:{LOCK_PORT} (a Linux loopback is needed)")
                    });
                }
            };
            let work_dir = work_dir_for(octet);
            match make_empty(&work_dir) {
                Ok(()) => {}
                // The directory belongs to another user of this machine.
                Err(error) if error.kind() == ErrorKind::PermissionDenied => continue,
                Err(error) => {
                    return Err(error).with_context(|| {
                        format!("cannot create the work directory {}", work_dir.display())
                    });
                }
            }
            let janitor = if std::env::var_os(KEEP_ENV).is_some() {
                None
            } else {
                Some(start_janitor(&work_dir, &lock)?)
            };
            return Ok(Self {
                octet,
                work_dir,
                janitor,
                _lock: lock,
            });
        }
        bail!(
            "port {LOCK_PORT} is in use on all of 127.1.0.1 to 127.{LAST_OCTET}.0.1: stop some test runs first"
        )
    }

    /// Returns the octet A of `127.A.0.0/16`.
    pub fn octet(&self) -> u8 {
        self.octet
    }

    /// Returns `127.A.0.host`, an address for a control plane component.
    pub fn address(&self, host: u8) -> Ipv4Addr {
        Ipv4Addr::new(127, self.octet, 0, host)
    }

    /// Returns the work directory, which is removed with the instance.
    pub fn work_dir(&self) -> &Path {
        &self.work_dir
    }
}

impl Drop for Instance {
    fn drop(&mut self) {
        if let Some(janitor) = &mut self.janitor {
            // Closing its input triggers the removal. Wait, so that the directory is gone when `drop` returns.
            drop(janitor.stdin.take());
            let _ = janitor.wait();
        }
    }
}

/// Returns the work directory for `octet`, whether or not an instance is running.
pub fn work_dir_for(octet: u8) -> PathBuf {
    std::env::temp_dir().join(format!("belay-{octet}"))
}

/// Returns the octets that a process currently owns.
pub fn owned_octets() -> Vec<u8> {
    (1..=LAST_OCTET)
        .filter(|&octet| {
            TcpListener::bind((Ipv4Addr::new(127, octet, 0, 1), LOCK_PORT))
                .is_err_and(|error| error.kind() == ErrorKind::AddrInUse)
        })
        .collect()
}

/// Removes work directories that have no owner, such as those left after a power loss or after the janitor was killed.
///
/// # Errors
/// If a directory cannot be removed.
pub fn remove_leftovers() -> anyhow::Result<Vec<PathBuf>> {
    let mut removed = Vec::new();
    for octet in 1..=LAST_OCTET {
        let work_dir = work_dir_for(octet);
        // Holding the lock prevents a new instance from using the directory.
        let lock = TcpListener::bind((Ipv4Addr::new(127, octet, 0, 1), LOCK_PORT));
        if lock.is_err() || !work_dir.is_dir() {
            continue;
        }
        match std::fs::remove_dir_all(&work_dir) {
            Ok(()) => removed.push(work_dir),
            // The directory belongs to another user.
            Err(error) if error.kind() == ErrorKind::PermissionDenied => {}
            Err(error) => {
                return Err(error).with_context(|| format!("cannot remove {}", work_dir.display()));
            }
        }
    }
    Ok(removed)
}

fn make_empty(dir: &Path) -> std::io::Result<()> {
    match std::fs::remove_dir_all(dir) {
        Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    // The directory is private because it contains a cluster admin's keys.
    std::fs::DirBuilder::new().mode(0o700).create(dir)
}

fn start_janitor(work_dir: &Path, lock: &TcpListener) -> anyhow::Result<Child> {
    let lock = lock.try_clone().context("cannot copy the lock listener")?;
    Command::new("sh")
        .args(["-c", JANITOR])
        .arg(work_dir)
        .process_group(0)
        .stdin(Stdio::piped())
        .stdout(Stdio::from(OwnedFd::from(lock)))
        .stderr(Stdio::null())
        .spawn()
        .context("cannot start sh, which removes the work directory when this process exits")
}
