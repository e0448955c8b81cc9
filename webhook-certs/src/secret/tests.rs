use super::*;
use crate::leaf::{Jitter, Leaf, LeafRequest};
use crate::pair::tests::{client_certificate, self_signed};

fn day_one() -> Timestamp {
    "2026-03-01T10:00:00Z".parse().unwrap()
}

fn ca() -> Ca {
    Ca::generate("belay", day_one()).unwrap()
}

/// Returns a Secret in the middle of a rotation, with a retiring CA and an unknown data entry, `note`.
fn full() -> CaSecret {
    let mut secret = CaSecret::new(ca(), vec![ca().certificate().clone()]);
    let next = ca();
    secret.bundle.push(next.certificate().clone());
    secret.next = Some(next);
    secret.observed_at = Some(day_one());
    secret
        .unknown_entries
        .insert("note".into(), b"ours".to_vec());
    secret
}

#[test]
fn secret_round_trips_and_preserves_unknown_keys() {
    let data = full().to_data();
    let parsed = CaSecret::parse(&data).unwrap();
    assert_eq!(parsed, round_trip(&parsed));
    assert_eq!(parsed.to_data(), data);
    assert_eq!(data["note"], b"ours");
    assert_eq!(parsed.retiring().count(), 1);
}

/// Serializes and parses `secret`.
fn round_trip(secret: &CaSecret) -> CaSecret {
    CaSecret::parse(&secret.to_data()).unwrap()
}

#[test]
fn parsed_ca_can_sign() {
    let parsed = CaSecret::parse(&full().to_data()).unwrap();
    let request = LeafRequest {
        dns_names: vec!["w.ns.svc".into()],
        ips: vec![],
        jitter: Jitter::NONE,
    };
    let leaf = Leaf::sign(parsed.active(), &request, day_one()).unwrap();
    crate::verify::verify(leaf.chain(), &parsed.bundle_pem(), "w.ns.svc", day_one()).unwrap();
}

#[test]
fn directly_trusted_serving_certificate_retires_like_a_ca() {
    let serving_certificate =
        Certificate::from_der(self_signed("w.ns.svc", day_one()).der().clone()).unwrap();
    let secret = CaSecret::new(ca(), vec![serving_certificate.clone()]);
    let parsed = CaSecret::parse(&secret.to_data()).unwrap();
    assert!(parsed.retiring().eq([&serving_certificate]));
}

#[test]
fn bundle_with_crlf_and_comments_is_accepted() {
    // A user or another tool can change line endings and add comments.
    let secret = full();
    let mut data = secret.to_data();
    let text = String::from_utf8(data["ca.crt"].clone()).unwrap();
    data.insert(
        "ca.crt".into(),
        format!("# ours\r\n{}", text.replace('\n', "\r\n")).into(),
    );
    assert_eq!(
        CaSecret::parse(&data).unwrap().bundle_pem(),
        secret.bundle_pem()
    );
}

#[test]
fn invalid_secret_error_includes_key_problem_and_fix() {
    type Damage = Box<dyn Fn(&mut SecretData)>;
    let set = |entry: &'static str, value: Vec<u8>| -> Damage {
        Box::new(move |data| {
            data.insert(entry.into(), value.clone());
        })
    };
    let remove = |entry: &'static str| -> Damage {
        Box::new(move |data| {
            data.remove(entry);
        })
    };
    let copy = |from: &'static str, to: &'static str| -> Damage {
        Box::new(move |data| {
            let value = data[from].clone();
            data.insert(to.into(), value);
        })
    };
    let request = LeafRequest {
        dns_names: vec!["w.ns.svc".into()],
        ips: vec![],
        jitter: Jitter::NONE,
    };
    let leaf = Leaf::sign(&ca(), &request, day_one()).unwrap();
    let leaf = Certificate::from_der(leaf.chain()[0].clone())
        .unwrap()
        .to_pem()
        .into_bytes();
    let truncate = |entry: &'static str| -> Damage {
        Box::new(move |data| {
            let value = data[entry].clone();
            data.insert(entry.into(), value[..value.len() / 2].to_vec());
        })
    };

    let table: Vec<(&str, Damage, &str)> = vec![
        (
            "ca.crt is missing",
            remove("ca.crt"),
            "the key ca.crt is missing",
        ),
        (
            "ca.crt is empty",
            set("ca.crt", vec![]),
            "the key ca.crt is missing",
        ),
        (
            "ca.crt is not PEM",
            set("ca.crt", b"hello".to_vec()),
            "no CERTIFICATE block found",
        ),
        (
            "ca.crt is truncated",
            truncate("ca.crt"),
            "the key ca.crt does not contain valid PEM certificates",
        ),
        (
            "ca.crt contains a client certificate",
            set("ca.crt", client_certificate().to_pem().into_bytes()),
            "the certificate \"CN=a client\" in ca.crt is not a CA certificate",
        ),
        (
            "ca.crt lacks the active CA",
            set("ca.crt", ca().certificate().to_pem().into_bytes()),
            "ca.crt does not include the CA in tls.crt",
        ),
        (
            "ca.crt lacks the next CA",
            copy("tls.crt", "ca.crt"),
            "ca.crt does not include the CA in next.crt",
        ),
        (
            "tls.key is missing",
            remove("tls.key"),
            "the key tls.crt is set but tls.key is missing",
        ),
        (
            "tls.crt is missing",
            remove("tls.crt"),
            "the key tls.key is set but tls.crt is missing",
        ),
        (
            "next.key is missing",
            remove("next.key"),
            "the key next.crt is set but next.key is missing",
        ),
        (
            "tls.crt contains a leaf certificate",
            set("tls.crt", leaf),
            "in tls.crt is not a CA certificate",
        ),
        (
            "tls.crt contains the whole bundle",
            copy("ca.crt", "tls.crt"),
            "the key tls.crt contains 3 certificates",
        ),
        (
            "tls.key is a copy of next.key",
            copy("next.key", "tls.key"),
            "the private key in tls.key does not match",
        ),
        (
            "tls.key contains a certificate",
            copy("tls.crt", "tls.key"),
            "the key tls.key does not contain a valid PEM",
        ),
        (
            "next.key is truncated",
            truncate("next.key"),
            "the key next.key does not contain a valid PEM private key",
        ),
        (
            "tls.key is not UTF-8",
            set("tls.key", vec![0xff]),
            "the key tls.key does not contain a valid PEM",
        ),
        (
            "the next CA is the same as the active CA",
            Box::new(|data| {
                data.insert("next.crt".into(), data["tls.crt"].clone());
                data.insert("next.key".into(), data["tls.key"].clone());
            }),
            "next.crt contains the same certificate as tls.crt",
        ),
        (
            "observed-at is not a timestamp",
            set("observed-at", b"yesterday".to_vec()),
            "the key observed-at contains \"yesterday\", which is not an RFC 3339 timestamp; remove",
        ),
        (
            "observed-at is not UTF-8",
            set("observed-at", vec![0xff]),
            "the key observed-at contains",
        ),
    ];
    for (name, damage, expected) in table {
        let mut data = full().to_data();
        damage(&mut data);
        let error = CaSecret::parse(&data).expect_err(name);
        let text = error.to_string();
        assert!(text.contains(expected), "{name}: {text}");
        if !matches!(error, SecretError::NotATime { .. }) {
            assert!(text.ends_with(REMEDY), "{name}: {text}");
        }
    }
}

#[test]
fn secret_without_ca_reports_missing_key() {
    let mut data = full().to_data();
    for entry in ["tls.crt", "tls.key", "next.crt", "next.key"] {
        data.remove(entry);
    }
    assert_eq!(
        CaSecret::parse(&data),
        Err(SecretError::Missing { key: "tls.crt" })
    );
}
