use std::os::unix::fs::symlink;

use super::*;

/// A directory with the kubelet's volume layout (kubernetes, `pkg/volume/util/atomic_writer.go`).
struct Volume(PathBuf);

impl Volume {
    fn new(name: &str) -> Self {
        let directory =
            std::env::temp_dir().join(format!("belay-mounted-{}-{name}", std::process::id()));
        std::fs::create_dir_all(&directory).unwrap();
        Self(directory)
    }

    fn swap(&self, version: &str, files: &[(&str, &str)]) {
        let data = format!("..{version}");
        std::fs::create_dir(self.0.join(&data)).unwrap();
        for (name, text) in files {
            std::fs::write(self.0.join(&data).join(name), text).unwrap();
            let _ = symlink(format!("..data/{name}"), self.0.join(name));
        }
        symlink(&data, self.0.join("..data_tmp")).unwrap();
        std::fs::rename(self.0.join("..data_tmp"), self.0.join("..data")).unwrap();
    }
}

impl Drop for Volume {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.0);
    }
}

fn pair(version: &str) -> [(&str, &str); 2] {
    [("tls.crt", version), ("tls.key", version)]
}

#[test]
fn files_are_read_with_and_without_ca() {
    let volume = Volume::new("versions");
    volume.swap("1", &pair("one"));
    let read = read_files(&volume.0).unwrap();
    assert_eq!(
        read,
        TlsFiles {
            certificate: b"one".to_vec(),
            key: b"one".to_vec(),
            authorities: Vec::new()
        }
    );
    let error = read_ca_bundle(&volume.0).unwrap_err().to_string();
    assert!(error.contains("ca.crt"), "{error}");
    volume.swap("2", &[&pair("two")[..], &[("ca.crt", "trust")]].concat());
    assert_eq!(read_files(&volume.0).unwrap().authorities, b"trust");
    assert_eq!(read_ca_bundle(&volume.0).unwrap(), b"trust");
}

#[test]
fn swap_during_read_is_retried_and_endless_swaps_fail() {
    let volume = Volume::new("swap");
    volume.swap("1", &pair("one"));
    let mut swapped = false;
    let read = read_until_stable(&volume.0, || {
        let certificate = read(&volume.0, "tls.crt")?;
        if !std::mem::replace(&mut swapped, true) {
            volume.swap("2", &pair("two"));
        }
        Ok((certificate, read(&volume.0, "tls.key")?))
    });
    assert_eq!(read.unwrap(), (b"two".to_vec(), b"two".to_vec()));

    let mut count = 0;
    let endless = read_until_stable(&volume.0, || {
        count += 1;
        Ok(count)
    });
    assert!(matches!(endless, Err(ReadError::Changing { .. })));
}

#[test]
fn missing_file_error_includes_path() {
    let volume = Volume::new("missing");
    volume.swap("1", &[("tls.crt", "one")]);
    let error = read_files(&volume.0).unwrap_err().to_string();
    assert!(
        error.contains("tls.key") && error.contains("mount the Secret"),
        "{error}"
    );
}
