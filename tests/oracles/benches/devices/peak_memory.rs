//! Measures the memory use of a benchmark process.

/// Returns this process's peak resident memory, in MiB.
pub(crate) fn peak_memory() -> f64 {
    let status =
        std::fs::read_to_string("/proc/self/status").expect("the process status is readable");
    let line = status
        .lines()
        .find_map(|line| line.strip_prefix("VmHWM:"))
        .expect("the status has VmHWM");
    line.trim()
        .trim_end_matches(" kB")
        .parse::<f64>()
        .expect("a number")
        / 1024.0
}
