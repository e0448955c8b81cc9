//! Tests that a server without file descriptors backs off instead of spinning.

use super::child::{self, Child};
use super::*;

const TEST: &str = "tests::descriptors::a_server_out_of_descriptors_does_not_spin_and_recovers";

/// Returns a process's user and system CPU time (proc(5), stat: fields 14 and 15, in hundredths of a second).
fn cpu_seconds(pid: u32) -> f64 {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap();
    let fields: Vec<&str> = stat.rsplit_once(") ").unwrap().1.split(' ').collect();
    (fields[11].parse::<f64>().unwrap() + fields[12].parse::<f64>().unwrap()) / 100.0
}

/// The descriptor limit is per process, so the server runs in a child process whose shell lowers the limit.
#[tokio::test]
async fn a_server_out_of_descriptors_does_not_spin_and_recovers() {
    if child::is_child() {
        return child::serve(start(sizes(), quick()).await).await;
    }
    let server = Child::start(TEST, "ulimit -n 40 &&").await;

    // Open more connections than the server has descriptors. The last ones wait in its backlog.
    let mut connections = Vec::new();
    for _ in 0..60 {
        connections.push(TcpStream::connect(server.address).await.unwrap());
    }
    tokio::time::sleep(Duration::from_millis(200)).await;
    let before = cpu_seconds(server.pid());
    tokio::time::sleep(Duration::from_secs(1)).await;
    let used = cpu_seconds(server.pid()) - before;
    assert!(
        used < 0.3,
        "the server used {used} s of CPU time in one second, so it is spinning"
    );

    // The server recovers once descriptors are free.
    drop(connections);
    assert_eq!(
        server.client().await.post("/size", "x").await.unwrap().text,
        "1"
    );
    server.end().await;
}
