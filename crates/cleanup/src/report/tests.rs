use super::*;

#[test]
fn text_lists_objects_in_dry_run_and_counts_otherwise() {
    let objects = || {
        let pod = ObjectRef {
            namespace: "ci".into(),
            name: "w".into(),
            uid: "u".into(),
            resource_version: "1".into(),
        };
        vec![
            Cleaned::new("Pod", &pod, ["a", "b"]),
            Cleaned::new("Deployment", &pod, ["c"]),
            Cleaned::new("EvictionHold", &pod, []),
        ]
    };
    let render = |report: &Report| {
        let mut page = Page::new(None, false);
        report.write(&mut page);
        page.text().to_owned()
    };
    assert_eq!(
        render(&Report::new(true, objects())),
        "Pod ci/w: a, b\nDeployment ci/w: c\nEvictionHold ci/w: would be deleted\n\
         1 pod would be cleaned and 1 surge reverted; nothing was changed\n"
    );
    let mut real_run = Report::new(false, objects());
    real_run.add(objects());
    assert_eq!(render(&real_run), "2 pods cleaned, 2 surges reverted\n");
}
