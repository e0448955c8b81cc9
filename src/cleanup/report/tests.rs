use super::*;

#[test]
fn people_read_what_would_be_cleaned_and_how_much_was() {
    let objects = || {
        let pod = ObjectRef { namespace: "ci".into(), name: "w".into(), uid: "u".into(), resource_version: "1".into() };
        vec![Cleaned::of("Pod", &pod, ["a", "b"]), Cleaned::of("Deployment", &pod, ["c"])]
    };
    let told = |report: &Report| {
        let mut page = Page::new(None, false);
        report.write(&mut page);
        page.text().to_owned()
    };
    assert_eq!(
        told(&Report::of(true, objects())),
        "Pod ci/w: a, b\nDeployment ci/w: c\n1 pods would be cleaned and 1 surges reverted; nothing was changed\n"
    );
    let mut done = Report::of(false, objects());
    done.add(objects());
    assert_eq!(told(&done), "2 pods cleaned, 2 surges reverted\n");
}
