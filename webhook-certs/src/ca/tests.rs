use super::*;

fn day_one() -> Timestamp {
    "2026-03-01T10:00:00Z".parse().unwrap()
}

#[test]
fn ca_is_backdated_lasts_a_year_and_renews_at_two_thirds() {
    let ca = Ca::generate("belay", day_one()).unwrap();
    let validity = ca.certificate().validity;
    assert_eq!(validity.not_before, "2026-03-01T09:00:00Z".parse().unwrap());
    assert_eq!(validity.not_after, "2027-03-01T10:00:00Z".parse().unwrap());
    assert_eq!(validity.renew_at(), "2026-10-30T17:40:00Z".parse().unwrap());
    assert!(ca.certificate().is_ca);
}

#[test]
fn generated_cas_have_unique_names_and_key_ids() {
    let ids: Vec<(String, Vec<u8>)> = (0..2)
        .map(|_| {
            let ca = Ca::generate("belay", day_one()).unwrap();
            let der = ca.certificate().der().clone();
            let (_, parsed) = x509_parser::parse_x509_certificate(&der).unwrap();
            let key_id = parsed
                .iter_extensions()
                .find_map(|extension| match extension.parsed_extension() {
                    x509_parser::extensions::ParsedExtension::SubjectKeyIdentifier(id) => {
                        Some(id.0.to_vec())
                    }
                    _ => None,
                })
                .unwrap();
            (ca.certificate().subject.clone(), key_id)
        })
        .collect();
    assert!(ids[0].0.starts_with("CN=belay "), "{}", ids[0].0);
    assert_ne!(ids[0].0, ids[1].0);
    assert_ne!(ids[0].1, ids[1].1);
    assert_eq!(ids[0].1.len(), KEY_ID_BYTES);
}

#[test]
fn debug_output_does_not_show_the_key() {
    let ca = Ca::generate("belay", day_one()).unwrap();
    let key = ca.key_pem();
    let body = key.lines().nth(1).unwrap();
    assert!(!format!("{ca:?}").contains(body));
    assert!(format!("{ca:?}").contains("CN=belay "));
}
