//! Converts the display names of regions to the values of node labels.

/// The end of each AWS region's display name, and its code.
const AWS_REGIONS: &[(&str, &str)] = &[
    ("virginia)", "us-east-1"),
    ("ohio)", "us-east-2"),
    ("california)", "us-west-1"),
    ("oregon)", "us-west-2"),
    ("canada (central)", "ca-central-1"),
    ("calgary)", "ca-west-1"),
    ("mexico (central)", "mx-central-1"),
    ("paulo)", "sa-east-1"),
    ("ireland)", "eu-west-1"),
    ("london)", "eu-west-2"),
    ("paris)", "eu-west-3"),
    ("frankfurt)", "eu-central-1"),
    ("zurich)", "eu-central-2"),
    ("stockholm)", "eu-north-1"),
    ("milan)", "eu-south-1"),
    ("spain)", "eu-south-2"),
    ("hong kong)", "ap-east-1"),
    ("tokyo)", "ap-northeast-1"),
    ("seoul)", "ap-northeast-2"),
    ("osaka)", "ap-northeast-3"),
    ("mumbai)", "ap-south-1"),
    ("hyderabad)", "ap-south-2"),
    ("singapore)", "ap-southeast-1"),
    ("sydney)", "ap-southeast-2"),
    ("jakarta)", "ap-southeast-3"),
    ("melbourne)", "ap-southeast-4"),
    ("malaysia)", "ap-southeast-5"),
    ("thailand)", "ap-southeast-7"),
    ("uae)", "me-central-1"),
    ("bahrain)", "me-south-1"),
    ("tel aviv)", "il-central-1"),
    ("cape town)", "af-south-1"),
];

/// Returns the label value for a cell such as `eu-west-1a`, `US East (Ohio)`, `West US 2` or `Iowa (us-central1)`.
pub(super) fn label_value(cell: &str) -> String {
    let cell = cell.to_lowercase();

    let is_code =
        |word: &str| word.contains('-') && word.contains(|symbol: char| symbol.is_ascii_digit());
    if let Some(code) = cell.split([' ', '(', ')']).find(|word| is_code(word)) {
        return code.to_owned();
    }
    if let Some((_, code)) = AWS_REGIONS.iter().find(|(end, _)| cell.ends_with(end)) {
        return (*code).to_owned();
    }

    cell.replace(' ', "")
}
