use super::*;

#[test]
fn busy_runner_stays_registered_and_deregistered_gets_no_job() {
    let github = GitHub::default();
    github.online("busy", "1");
    github.online("idle", "2");
    let job = github.start_job("busy").unwrap();
    assert_eq!(github.job("busy").unwrap(), job);
    assert!(
        !github.deregister("busy"),
        "a runner with a running job must stay registered"
    );
    assert!(github.deregister("idle"));
    assert!(
        github.start_job("idle").is_err(),
        "a deregistered runner must not get a job"
    );
    assert!(
        github.start_job("busy").is_err(),
        "a busy runner must not get a second job"
    );
    github.finish_job("busy", Some("1")).unwrap();
    assert!(github.deregister("busy"));
    assert_eq!(github.lost(), Vec::<String>::new());
}

#[test]
fn deleting_a_pod_loses_its_job_unless_finished() {
    let github = GitHub::default();
    for (runner, pod) in [
        ("evicted", "1"),
        ("replaced", "2"),
        ("finished", "3"),
        ("idle", "4"),
    ] {
        github.online(runner, pod);
        if runner != "idle" {
            github.start_job(runner).unwrap();
        }
    }
    github.finish_job("finished", Some("3")).unwrap();
    github.pod_deleted("evicted", "another pod");
    assert_eq!(github.running(), ["evicted", "replaced"]);
    for (runner, pod) in [("evicted", "1"), ("finished", "3"), ("idle", "4")] {
        github.pod_deleted(runner, pod);
    }
    github.online("replaced", "5");
    github.start_job("replaced").unwrap();
    assert!(github.finish_job("replaced", None).is_err());
    let expected = [
        "evicted ran job 1001: its pod was deleted",
        "replaced ran job 1002: another pod has its name",
        "replaced ran job 1004: its pod is gone",
    ];
    assert_eq!(github.lost(), expected);
}
