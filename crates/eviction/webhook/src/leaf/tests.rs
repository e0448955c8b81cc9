//! Tests for a replica that serves a certificate from a directory.

use jiff::SignedDuration;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};
use webhook_certs::{ConfigKind, Entry, Jitter, Step};

use super::*;
use belay_testing::TempDir;

const NAME: &str = "belay-webhook.belay-system.svc";

/// Returns the test's current time. rcgen certificates are valid from 1975 to 4096 by default.
fn today() -> Timestamp {
    "2026-03-01T10:00:00Z".parse().unwrap()
}

type Authority = CertifiedIssuer<'static, KeyPair>;

fn new_ca() -> Authority {
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap()
}

/// Writes a new key and certificate for this DNS name.
fn issue(directory: &TempDir, ca: &Authority, name: &str) {
    let key = KeyPair::generate().unwrap();
    let mut params = CertificateParams::new(vec![name.to_owned()]).unwrap();
    params.not_after = rcgen::date_time_ymd(2026, 6, 1);
    let certificate = params.signed_by(&key, ca).unwrap();
    directory.write("tls.crt", &certificate.pem());
    directory.write("tls.key", &key.serialize_pem());
    directory.write("ca.crt", &ca.pem());
}

/// Creates a replica that reads `directory`, with one webhook entry that trusts the CA `trusted`.
fn replica(directory: &TempDir, trusted: &Authority) -> (ServingLeaf, Arc<CertResolver>) {
    let entry = Entry {
        kind: ConfigKind::Validating,
        config: "belay".into(),
        webhook: "eviction.belay.dev".into(),
    };
    let trust = Trust::with_bundles(vec![LiveCaBundle {
        entry,
        ca_bundle: trusted.pem().into_bytes(),
    }]);
    let source = Source::Files(directory.path().to_owned(), vec![NAME.to_owned()]);
    (
        ServingLeaf::new(trust, source, Arc::new(Metrics::default())),
        CertResolver::new(),
    )
}

fn at(seconds: i64) -> Timestamp {
    today() + SignedDuration::from_secs(seconds)
}

fn metric_value(leaf: &ServingLeaf, series: &str) -> Option<f64> {
    let text = leaf.metrics.encode().unwrap();
    text.lines()
        .find_map(|line| line.strip_prefix(series)?.strip_prefix(' ')?.parse().ok())
}

fn ready(leaf: &ServingLeaf) -> Result<(), String> {
    leaf.state.lock().ready(&leaf.trust.live_bundles(), today())
}

const REFUSED: &str = "belay_certificate_files_refused_total";

#[test]
fn missing_files_are_reported_once_and_valid_files_are_served() {
    let (directory, ca) = (TempDir::new(), new_ca());
    let (leaf, resolver) = replica(&directory, &ca);
    for second in [0, 10] {
        leaf.tick(&resolver, at(second));
    }
    let reason = ready(&leaf).unwrap_err();
    assert!(
        reason.contains("no serving certificate yet: cannot read") && reason.contains("ca.crt"),
        "{reason}"
    );
    assert!(!resolver.is_set());
    assert_eq!(
        metric_value(&leaf, REFUSED),
        Some(1.0),
        "a repeated error is counted once"
    );
    assert_eq!(
        metric_value(
            &leaf,
            "belay_certificate_not_after_timestamp_seconds{role=\"Leaf\"}"
        ),
        None
    );

    issue(&directory, &ca, NAME);
    leaf.tick(&resolver, at(20));
    ready(&leaf).unwrap();
    assert!(resolver.is_set());
    let not_after: Timestamp = "2026-06-01T00:00:00Z".parse().unwrap();
    let exported_not_after = metric_value(
        &leaf,
        "belay_certificate_not_after_timestamp_seconds{role=\"Leaf\"}",
    );
    assert_eq!(exported_not_after, Some(not_after.as_second() as f64));
    assert!(
        metric_value(
            &leaf,
            "belay_certificate_not_after_timestamp_seconds{role=\"Authority\"}"
        ) > exported_not_after
    );
    let exported_not_before = metric_value(
        &leaf,
        "belay_certificate_not_before_timestamp_seconds{role=\"Leaf\"}",
    );
    assert!(
        exported_not_before < Some(today().as_second() as f64),
        "{exported_not_before:?}"
    );
}

#[test]
fn invalid_file_update_is_ignored_and_counted() {
    let (directory, ca) = (TempDir::new(), new_ca());
    let (leaf, resolver) = replica(&directory, &ca);
    issue(&directory, &ca, NAME);
    leaf.tick(&resolver, at(0));
    ready(&leaf).unwrap();
    issue(&directory, &ca, "elsewhere.svc");
    leaf.tick(&resolver, at(10));
    directory.write("tls.key", "nothing");
    leaf.tick(&resolver, at(20));
    ready(&leaf).unwrap();
    assert_eq!(metric_value(&leaf, REFUSED), Some(2.0));
}

fn effect(leaf: &ServingLeaf) -> Option<Effect> {
    leaf.state
        .lock()
        .last_error
        .as_ref()
        .map(|error| error.effect)
}

#[test]
fn refresh_error_reports_its_effect() {
    let (directory, ca) = (TempDir::new(), new_ca());
    let (leaf, resolver) = replica(&directory, &ca);
    leaf.tick(&resolver, at(0));
    assert_eq!(
        effect(&leaf),
        Some(Effect::NoCertificate),
        "the certificate files do not exist yet"
    );
    issue(&directory, &ca, "elsewhere.svc");
    leaf.tick(&resolver, at(10));
    assert_eq!(
        effect(&leaf),
        Some(Effect::NoCertificate),
        "the certificate is for another DNS name"
    );
    issue(&directory, &ca, NAME);
    leaf.tick(&resolver, at(20));
    assert_eq!(effect(&leaf), None);
    std::fs::remove_file(directory.path().join("tls.key")).unwrap();
    leaf.tick(&resolver, at(30));
    assert_eq!(
        effect(&leaf),
        Some(Effect::NotRenewed),
        "tls.key was deleted"
    );
}

#[test]
fn last_valid_ca_signs_while_secret_is_invalid() {
    let request = LeafRequest {
        dns_names: vec![NAME.to_owned()],
        ips: Vec::new(),
        jitter: Jitter::NONE,
    };
    let trust = Trust::with_bundles(Vec::new());
    let metrics = Arc::new(Metrics::default());
    let (leaf, resolver) = (
        ServingLeaf::new(trust.clone(), Source::Own(request), metrics),
        CertResolver::new(),
    );
    trust.set_secret(Some(Err("damaged".to_owned())));
    leaf.tick(&resolver, at(0));
    assert_eq!(
        (effect(&leaf), resolver.is_set()),
        (Some(Effect::NoCertificate), false)
    );
    let secret = Step::Create { keep: Vec::new() }
        .apply(None, "belay", today())
        .unwrap();
    trust.set_secret(secret.map(Ok));
    leaf.tick(&resolver, at(10));
    assert_eq!((effect(&leaf), resolver.is_set()), (None, true));
    trust.set_secret(Some(Err("damaged".to_owned())));
    let week = 7 * 24 * 3600;
    let not_after = || {
        metric_value(
            &leaf,
            "belay_certificate_not_after_timestamp_seconds{role=\"Leaf\"}",
        )
    };
    let before = not_after();
    leaf.tick(&resolver, at(week));
    assert_eq!(effect(&leaf), Some(Effect::LastValidCa));
    assert!(not_after() > before, "the certificate was not renewed");
    // The CA has expired.
    leaf.tick(&resolver, at(60 * week));
    assert_eq!(effect(&leaf), Some(Effect::NotRenewed));
}

#[test]
fn chain_error_is_reported_and_counted_once() {
    let (directory, root) = (TempDir::new(), new_ca());
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.not_after = rcgen::date_time_ymd(2026, 2, 1);
    let intermediate =
        CertifiedIssuer::signed_by(params, KeyPair::generate().unwrap(), &root).unwrap();
    issue(&directory, &intermediate, NAME);
    let leaf_pem = std::fs::read_to_string(directory.path().join("tls.crt")).unwrap();
    directory.write("tls.crt", &format!("{leaf_pem}{}", intermediate.pem()));
    directory.write("ca.crt", &root.pem());
    let (leaf, resolver) = replica(&directory, &root);
    for second in [0, 10, 20] {
        leaf.tick(&resolver, at(second));
    }
    assert!(
        ready(&leaf)
            .unwrap_err()
            .contains("in the chain expired at 2026-02-01T00:00:00Z")
    );
    assert_eq!(metric_value(&leaf, REFUSED), Some(1.0));
}

#[test]
fn missing_ca_file_is_rejected_with_a_hint() {
    let (directory, ca) = (TempDir::new(), new_ca());
    let (leaf, resolver) = replica(&directory, &ca);
    issue(&directory, &ca, NAME);
    std::fs::remove_file(directory.path().join("ca.crt")).unwrap();
    leaf.tick(&resolver, at(0));
    let reason = ready(&leaf).unwrap_err();
    assert!(
        reason.contains("ca.crt is missing or empty") && reason.contains("must contain the CA"),
        "{reason}"
    );
    assert_eq!(metric_value(&leaf, REFUSED), Some(1.0));
}

#[test]
fn untrusted_certificate_is_served_but_not_ready() {
    let (directory, ca, trusted) = (TempDir::new(), new_ca(), new_ca());
    let (leaf, resolver) = replica(&directory, &trusted);
    issue(&directory, &ca, NAME);
    leaf.tick(&resolver, at(0));
    let reason = ready(&leaf).unwrap_err();
    let expected = "ValidatingWebhookConfiguration belay, webhook eviction.belay.dev: the serving certificate failed verification";
    assert!(reason.starts_with(expected), "{reason}");
    assert_eq!(metric_value(&leaf, REFUSED), Some(0.0));
}
