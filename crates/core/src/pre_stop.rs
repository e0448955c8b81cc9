//! Decides whether a pod keeps serving after it is deleted, until load balancers have removed it.

/// What the rule reads of a container.
#[derive(Clone, Copy, Debug)]
pub struct Container {
    /// The container has a port or a readiness probe.
    pub serves: bool,
    /// Its `preStop` hook [`sleeps`].
    pub sleeps: bool,
}

/// Returns whether a serving container can stop as soon as the pod is deleted. If no container is known to serve, any
/// container could.
pub fn lacks_delay(mut containers: impl Iterator<Item = Container> + Clone) -> bool {
    let is_known = containers.clone().any(|container| container.serves);
    containers.any(|container| (container.serves || !is_known) && !container.sleeps)
}

/// Returns whether a hook is the `sleep` action, or a command line that starts with `sleep`. Any other hook can stop the
/// server first, as `nginx -s quit; sleep 5` does.
pub fn sleeps<'a>(sleep_seconds: Option<i64>, command: impl Iterator<Item = &'a str>) -> bool {
    let mut programs = command
        .flat_map(str::split_whitespace)
        .filter_map(|word| word.rsplit('/').next());
    let is_shell = |word: &&str| {
        matches!(*word, "sh" | "bash" | "ash" | "dash" | "env" | "busybox") || word.starts_with('-')
    };
    sleep_seconds > Some(0) || programs.find(|word| !is_shell(word)) == Some("sleep")
}
