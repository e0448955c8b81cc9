use super::*;

const PRICE_SOURCE: &str = "// generated at 2026-07-06T14:20:29Z for us-east-1\n\t\"us-east-1\": {\n\
    \t\t\"m5.xlarge\": 0.192000, \"m5.large\": 0.096000,\n\t\t\"free.large\": 0.000000,\n";
const LIMIT_SOURCE: &str =
    "{\n\t\"m5.large\": {\n\t\tIPv4PerInterface:  10,\n\t\t\tMaximumNetworkInterfaces: 3,\n";

#[test]
fn table_has_source_date_prices_and_pod_limits() {
    let table = table("v1.2.3", PRICE_SOURCE, LIMIT_SOURCE).unwrap();
    assert!(
        table.contains("karpenter-provider-aws v1.2.3\n") && table.contains("# Date: 2026-07-06\n"),
        "{table}"
    );
    let rows: Vec<&str> = table
        .lines()
        .filter(|line| !line.starts_with('#'))
        .collect();
    assert_eq!(rows, ["m5.large 0.096 29", "m5.xlarge 0.192"]);
}

#[test]
fn changed_format_is_an_error() {
    let other_region = PRICE_SOURCE.replace("for us-east-1", "for eu-west-1");
    let only_date = PRICE_SOURCE.lines().next().unwrap();
    for (prices, limits) in [
        (&*other_region, LIMIT_SOURCE),
        (only_date, LIMIT_SOURCE),
        (PRICE_SOURCE, ""),
    ] {
        assert!(table("v1.2.3", prices, limits).is_err(), "{prices}");
    }
}
