use super::*;

#[test]
fn image_reference_accepts_tag_or_digest() {
    let values = |image| {
        image_values(image)
            .ok()
            .map(|values| values.join(" ").replace("--set-string=image.", ""))
    };
    assert_eq!(
        values("localhost:5000/belay:1").as_deref(),
        Some("repository=localhost:5000/belay tag=1")
    );
    assert_eq!(
        values("belay@sha256:ab").as_deref(),
        Some("repository=belay digest=sha256:ab")
    );
    assert_eq!(
        values("belay-dev/belay:1").as_deref(),
        Some("repository=belay-dev/belay tag=1 pullPolicy=Never")
    );
    assert_eq!(values("localhost:5000/belay"), None);
}
