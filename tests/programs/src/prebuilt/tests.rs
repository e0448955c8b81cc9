use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{TcpListener, TcpStream};

use super::*;

/// Returns fake release files by URL. Each program prints its own name.
fn published(release_downloads: &[Download], folder: &Path) -> BTreeMap<String, Vec<u8>> {
    let mut files = BTreeMap::new();
    for download in release_downloads {
        let (program, file) = (
            folder.join(download.member.as_deref().unwrap_or("file")),
            folder.join("file"),
        );
        std::fs::create_dir_all(program.parent().unwrap()).unwrap();
        std::fs::write(&program, format!("#!/bin/sh\necho {}\n", download.program)).unwrap();
        let mut sums = "SUM".to_owned();
        if let Some(member) = &download.member {
            run_tool(
                "tar",
                &[
                    "--mode=755",
                    "-czf",
                    path_str(&file).unwrap(),
                    "-C",
                    path_str(folder).unwrap(),
                    member,
                ],
            )
            .unwrap();
            sums = format!(
                "0000  another.zip\nSUM  {}\n",
                download.url.rsplit('/').next().unwrap()
            );
        }
        let sum = run_tool("sha256sum", &[path_str(&file).unwrap()]).unwrap();
        files.insert(
            download.checksum_url.clone(),
            sums.replace("SUM", &sum[..64]).into_bytes(),
        );
        files.insert(download.url.clone(), std::fs::read(file).unwrap());
    }
    files
}

/// Downloads all programs from a loopback server, after `tamper` has modified its files. Returns the result, and the
/// output of each program that was installed.
fn fetch_all(
    name: &str,
    tamper: impl FnOnce(&mut BTreeMap<String, Vec<u8>>, &[Download]),
) -> (Result<(), String>, Vec<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let base = format!("http://{address}");
    let release_downloads = downloads(
        &control_plane().unwrap(),
        &ReleaseUrls {
            kubernetes: &base,
            etcd: &base,
            helm: &base,
        },
    )
    .unwrap();
    let folder = std::env::temp_dir().join(format!("belay-releases-{name}-{}", std::process::id()));
    let mut files = published(&release_downloads, &folder.join("makers"));
    tamper(&mut files, &release_downloads);
    let serve = || {
        for stream in listener.incoming().flatten() {
            let head: Vec<_> = BufReader::new(&stream)
                .lines()
                .map_while(Result::ok)
                .take_while(|line| !line.is_empty())
                .collect();
            let Some(path) = head.first().and_then(|line| line.split(' ').nth(1)) else {
                return;
            };
            let (code, body) = files
                .get(&format!("{base}{path}"))
                .map_or((404, &[][..]), |body| (200, body));
            let head = format!(
                "HTTP/1.1 {code} X\r\ncontent-length: {}\r\nconnection: close\r\n\r\n",
                body.len()
            );
            (&stream)
                .write_all(&[head.as_bytes(), body].concat())
                .unwrap();
        }
    };
    let outcome = std::thread::scope(|scope| {
        scope.spawn(serve);
        let outcome = release_downloads
            .iter()
            .try_for_each(|download| download.fetch(&folder.join("bin")));
        // A connection without a request stops the server.
        TcpStream::connect(address).unwrap();
        outcome.map_err(|error| format!("{error:#}"))
    });
    let programs = std::fs::read_dir(folder.join("bin"))
        .unwrap()
        .map(|entry| entry.unwrap().path());
    let mut outputs: Vec<_> = programs
        .map(|program| run(&program, &[]).unwrap().trim().to_owned())
        .collect();
    outputs.sort();
    std::fs::remove_dir_all(folder).unwrap();
    (outcome, outputs)
}

#[test]
fn releases_are_downloaded_checked_and_unpacked() {
    let all = [
        "etcd",
        "helm",
        "kube-apiserver",
        "kube-controller-manager",
        "kube-scheduler",
        "kubectl",
    ];
    assert_eq!(
        fetch_all("whole", |_, _| ()),
        (Ok(()), all.map(str::to_owned).to_vec())
    );
}

#[test]
fn corrupt_or_unverifiable_download_is_discarded() {
    let (damaged, installed) = fetch_all("damaged", |files, all| {
        files.get_mut(&all[1].url).unwrap().push(b'\n');
    });
    assert!(damaged.unwrap_err().contains("checksum mismatch"));
    assert_eq!(installed, ["kube-apiserver"]);
    let (unchecked, installed) = fetch_all("unchecked", |files, all| {
        drop(files.remove(&all[0].checksum_url));
    });
    assert!(unchecked.unwrap_err().contains("404"));
    assert_eq!(installed, [""; 0]);
}
