use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{TcpListener, TcpStream};

use super::*;

/// Returns fake release files by URL. Each program prints its own name.
fn published(all: &[Download], folder: &Path) -> BTreeMap<String, Vec<u8>> {
    let mut files = BTreeMap::new();
    for one in all {
        let (program, file) = (folder.join(one.member.as_deref().unwrap_or("file")), folder.join("file"));
        std::fs::create_dir_all(program.parent().unwrap()).unwrap();
        std::fs::write(&program, format!("#!/bin/sh\necho {}\n", one.program)).unwrap();
        let mut sums = "SUM".to_owned();
        if let Some(member) = &one.member {
            tool("tar", &["--mode=755", "-czf", text(&file).unwrap(), "-C", text(folder).unwrap(), member]).unwrap();
            sums = format!("0000  another.zip\nSUM  {}\n", one.url.rsplit('/').next().unwrap());
        }
        let sum = tool("sha256sum", &[text(&file).unwrap()]).unwrap();
        files.insert(one.sums.clone(), sums.replace("SUM", &sum[..64]).into_bytes());
        files.insert(one.url.clone(), std::fs::read(file).unwrap());
    }
    files
}

/// Downloads all programs from a loopback server, after `tamper` has modified its files. Returns the result, and the
/// output of each program that was installed.
fn fetched(
    name: &str,
    bend: impl FnOnce(&mut BTreeMap<String, Vec<u8>>, &[Download]),
) -> (Result<(), String>, Vec<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let base = format!("http://{address}");
    let all =
        downloads(&control_plane().unwrap(), &ReleaseUrls { kubernetes: &base, etcd: &base, helm: &base }).unwrap();
    let folder = std::env::temp_dir().join(format!("belay-releases-{name}-{}", std::process::id()));
    let mut files = published(&all, &folder.join("makers"));
    bend(&mut files, &all);
    let serve = || {
        for stream in listener.incoming().flatten() {
            let head: Vec<_> =
                BufReader::new(&stream).lines().map_while(Result::ok).take_while(|line| !line.is_empty()).collect();
            let Some(path) = head.first().and_then(|line| line.split(' ').nth(1)) else { return };
            let (code, body) = files.get(&format!("{base}{path}")).map_or((404, &[][..]), |body| (200, body));
            let head = format!("HTTP/1.1 {code} X\r\ncontent-length: {}\r\nconnection: close\r\n\r\n", body.len());
            (&stream).write_all(&[head.as_bytes(), body].concat()).unwrap();
        }
    };
    let outcome = std::thread::scope(|scope| {
        scope.spawn(serve);
        let outcome = all.iter().try_for_each(|one| one.fetch(&folder.join("bin")));
        // A connection without a request stops the server.
        TcpStream::connect(address).unwrap();
        outcome.map_err(|error| format!("{error:#}"))
    });
    let programs = std::fs::read_dir(folder.join("bin")).unwrap().map(|entry| entry.unwrap().path());
    let mut said: Vec<_> = programs.map(|program| run(&program, &[]).unwrap().trim().to_owned()).collect();
    said.sort();
    std::fs::remove_dir_all(folder).unwrap();
    (outcome, said)
}

#[test]
fn releases_are_downloaded_checked_and_unpacked() {
    let all = ["etcd", "helm", "kube-apiserver", "kube-controller-manager", "kube-scheduler", "kubectl"];
    assert_eq!(fetched("whole", |_, _| ()), (Ok(()), all.map(str::to_owned).to_vec()));
}

#[test]
fn corrupt_or_unverifiable_download_is_discarded() {
    let (damaged, said) = fetched("damaged", |files, all| files.get_mut(&all[1].url).unwrap().push(b'\n'));
    assert!(damaged.unwrap_err().contains("checksum mismatch"));
    assert_eq!(said, ["kube-apiserver"]);
    let (unchecked, said) = fetched("unchecked", |files, all| drop(files.remove(&all[0].sums)));
    assert!(unchecked.unwrap_err().contains("404"));
    assert_eq!(said, [""; 0]);
}
