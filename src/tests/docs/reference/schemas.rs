//! Generates the JSON Schemas in `docs/reference/schemas/` from the types that `-o json` prints.

use schemars::JsonSchema;
use schemars::generate::SchemaSettings;

use super::assert_generated;
use crate::cli::reports;
use crate::tests::docs::read;

fn assert_schema<T: JsonSchema>(command: &str) {
    // The default settings describe deserialization, and would require lists that are omitted when empty.
    let mut schema = SchemaSettings::draft2020_12()
        .for_serialize()
        .into_generator()
        .into_root_schema_for::<T>();
    schema.insert("title".to_owned(), format!("belay {command}").into());
    let file = format!("schemas/{}.json", command.replace(' ', "-"));
    let json = serde_json::to_string_pretty(&schema).unwrap();
    assert_generated(format!("docs/reference/{file}"), &format!("{json}\n"));
    assert!(
        read("docs/reference/output.md").contains(&format!("]({file})")),
        "output.md does not link to {file}"
    );
}

#[test]
fn schemas_are_up_to_date() {
    assert_schema::<belay_forecast::Forecast>("forecast");
    assert_schema::<belay_explain::pod::Report>("explain pod");
    assert_schema::<belay_explain::node::Report>("explain node");
    assert_schema::<belay_explain::workload::Report>("explain workload");
    assert_schema::<belay_explain::workloads::Report>("explain workloads");
    assert_schema::<reports::Plan>("plan");
    assert_schema::<belay_scheduler::fit::FitReport>("fit");
    assert_schema::<belay_scheduler::template::TemplateReport>("template");
    assert_schema::<reports::Probe>("probe");
    assert_schema::<reports::Checked>("check-config");
    assert_schema::<reports::Cleanup>("cleanup");
}
