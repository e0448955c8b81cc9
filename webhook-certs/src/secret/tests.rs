use super::*;
use crate::leaf::{Jitter, Leaf, LeafRequest};
use crate::pair::tests::{certificate_of_a_client, self_signed};

fn day_one() -> Timestamp {
    "2026-03-01T10:00:00Z".parse().unwrap()
}

fn ca() -> Ca {
    Ca::generate("belay", day_one()).unwrap()
}

/// Returns a Secret in the middle of a rotation, with a retiring CA and an unknown key.
fn full() -> CaSecret {
    let mut secret = CaSecret::first(ca(), vec![ca().certificate().clone()]);
    let next = ca();
    secret.bundle.push(next.certificate().clone());
    secret.next = Some(next);
    secret.observed_at = Some(day_one());
    secret.other.insert("note".into(), b"ours".to_vec());
    secret
}

#[test]
fn what_is_written_is_read_back_the_same_and_foreign_keys_stay() {
    let data = full().to_data();
    let read = CaSecret::parse(&data).unwrap();
    assert_eq!(read, full_like(&read));
    assert_eq!(read.to_data(), data);
    assert_eq!(data["note"], b"ours");
    assert_eq!(read.retiring().count(), 1);
}

/// Serializes and parses `secret`.
fn full_like(secret: &CaSecret) -> CaSecret {
    CaSecret::parse(&secret.to_data()).unwrap()
}

#[test]
fn a_signer_that_was_read_back_still_signs() {
    let read = CaSecret::parse(&full().to_data()).unwrap();
    let request = LeafRequest { dns_names: vec!["w.ns.svc".into()], ips: vec![], jitter: Jitter::NONE };
    let leaf = Leaf::sign(read.active(), &request, day_one()).unwrap();
    crate::verify::verify(leaf.chain(), &read.bundle_pem(), "w.ns.svc", day_one()).unwrap();
}

#[test]
fn a_servers_certificate_that_was_trusted_itself_retires_as_an_authority_does() {
    let itself = Certificate::from_der(self_signed("w.ns.svc", day_one()).der().clone()).unwrap();
    let secret = CaSecret::first(ca(), vec![itself.clone()]);
    let read = CaSecret::parse(&secret.to_data()).unwrap();
    assert!(read.retiring().eq([&itself]));
}

#[test]
fn an_authority_of_another_make_is_taken_as_it_is() {
    // A user or another tool can change line endings and add comments.
    let secret = full();
    let mut data = secret.to_data();
    let text = String::from_utf8(data["ca.crt"].clone()).unwrap();
    data.insert("ca.crt".into(), format!("# ours\r\n{}", text.replace('\n', "\r\n")).into());
    assert_eq!(CaSecret::parse(&data).unwrap().bundle_pem(), secret.bundle_pem());
}

#[test]
fn a_damaged_secret_names_the_key_the_fault_and_the_remedy() {
    type Damage = Box<dyn Fn(&mut SecretData)>;
    let set = |key: &'static str, value: Vec<u8>| -> Damage {
        Box::new(move |data| {
            data.insert(key.into(), value.clone());
        })
    };
    let remove = |key: &'static str| -> Damage {
        Box::new(move |data| {
            data.remove(key);
        })
    };
    let copy = |from: &'static str, to: &'static str| -> Damage {
        Box::new(move |data| {
            let value = data[from].clone();
            data.insert(to.into(), value);
        })
    };
    let request = LeafRequest { dns_names: vec!["w.ns.svc".into()], ips: vec![], jitter: Jitter::NONE };
    let leaf = Leaf::sign(&ca(), &request, day_one()).unwrap();
    let leaf = Certificate::from_der(leaf.chain()[0].clone()).unwrap().to_pem().into_bytes();
    let cut = |key: &'static str| -> Damage {
        Box::new(move |data| {
            let value = data[key].clone();
            data.insert(key.into(), value[..value.len() / 2].to_vec());
        })
    };

    let table: Vec<(&str, Damage, &str)> = vec![
        ("no bundle", remove("ca.crt"), "the key ca.crt is missing"),
        ("empty bundle", set("ca.crt", vec![]), "the key ca.crt is missing"),
        ("bundle is prose", set("ca.crt", b"hello".to_vec()), "no CERTIFICATE block found"),
        ("bundle is cut off", cut("ca.crt"), "the key ca.crt does not contain valid PEM certificates"),
        (
            "bundle holds a client",
            set("ca.crt", certificate_of_a_client().to_pem().into_bytes()),
            "the certificate \"CN=a client\" in ca.crt is not a CA certificate",
        ),
        (
            "bundle lacks the signer",
            set("ca.crt", ca().certificate().to_pem().into_bytes()),
            "ca.crt does not include the CA in tls.crt",
        ),
        ("bundle lacks the next signer", copy("tls.crt", "ca.crt"), "ca.crt does not include the CA in next.crt"),
        ("no key", remove("tls.key"), "the key tls.crt is set but tls.key is missing"),
        ("no certificate", remove("tls.crt"), "the key tls.key is set but tls.crt is missing"),
        ("no next key", remove("next.key"), "the key next.crt is set but next.key is missing"),
        ("signer is a leaf", set("tls.crt", leaf), "in tls.crt is not a CA certificate"),
        ("signer is a bundle", copy("ca.crt", "tls.crt"), "the key tls.crt contains 3 certificates"),
        ("keys swapped", copy("next.key", "tls.key"), "the private key in tls.key does not match"),
        ("key is a certificate", copy("tls.crt", "tls.key"), "the key tls.key does not contain a valid PEM"),
        ("key is cut off", cut("next.key"), "the key next.key does not contain a valid PEM private key"),
        ("key is binary", set("tls.key", vec![0xff]), "the key tls.key does not contain a valid PEM"),
        (
            "next is the active one",
            Box::new(|data| {
                data.insert("next.crt".into(), data["tls.crt"].clone());
                data.insert("next.key".into(), data["tls.key"].clone());
            }),
            "next.crt contains the same certificate as tls.crt",
        ),
        (
            "a time is prose",
            set("observed-at", b"yesterday".to_vec()),
            "the key observed-at contains \"yesterday\", which is not an RFC 3339 timestamp; remove",
        ),
        ("a time is binary", set("observed-at", vec![0xff]), "the key observed-at contains"),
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
fn a_secret_without_any_signer_says_which_key_is_missing() {
    let mut data = full().to_data();
    for key in ["tls.crt", "tls.key", "next.crt", "next.key"] {
        data.remove(key);
    }
    assert_eq!(CaSecret::parse(&data), Err(SecretError::Missing { key: "tls.crt" }));
}
