mod report;
pub use report::*;
/// What fresh nodes of these pools, or like these nodes, will carry; without names, those of all pools.
pub fn templates(
    _builder: crate::Builder,
    _now: jiff::Timestamp,
    _options: crate::Options,
    _names: &[String],
) -> Result<TemplateReport, crate::fit::NotFound> {
    Ok(TemplateReport::default())
}
