use serde_json::json;

use super::*;
use belay_testing::TempDir;

const METRICS: &str = r#"# TYPE go_goroutines gauge
go_goroutines 412
karpenter_pods_state{name="web-1",owner="a,b}"} 1
karpenter_cloudprovider_instance_type_cpu_cores{instance_type="m5.large"} 2
karpenter_cloudprovider_instance_type_memory_bytes{instance_type="m5.large"} 8.589934592e+09
karpenter_cloudprovider_instance_type_offering_available{capacity_type="reserved",instance_type="m5.large",zone="a"} 0
karpenter_cloudprovider_instance_type_offering_available{capacity_type="spot",instance_type="m5.large",zone="a"} 1
karpenter_cloudprovider_instance_type_offering_price_estimate{capacity_type="reserved",instance_type="m5.large",zone="a"} 0
karpenter_cloudprovider_instance_type_offering_price_estimate{capacity_type="spot",instance_type="m5.large",zone="a"} 0.035
karpenter_voluntary_disruption_consolidation_timeouts_total{consolidation_type="multi"} 5
karpenter_voluntary_disruption_consolidation_timeouts_total{consolidation_type="single"} 2 1798113600000
karpenter_voluntary_disruption_failed_validations_total{consolidation_type="empty"} 40
karpenter_voluntary_disruption_failed_validations_total{consolidation_type="multi"} 3
karpenter_voluntary_disruption_queue_failures_total{consolidation_type="",decision="replace",reason="drifted"} 9
karpenter_voluntary_disruption_queue_failures_total{consolidation_type="single",decision="replace",reason="underutilized"} 1
"#;

#[test]
fn metrics_are_parsed_with_any_line_ending_or_bom() {
    let expected = json!({
        "failures": {"timeouts": 7, "failedValidations": 3, "failedLaunches": 1},
        "instanceTypes": {"m5.large": {"cpuCores": 2, "memoryBytes": 8_u64 << 30, "offerings": {"a": {
            "reserved": {"price": null, "available": false}, "spot": {"price": 0.035, "available": true}}}}},
    });
    for text in [
        METRICS.to_owned(),
        format!("\u{feff}{}\r\n", METRICS.replace('\n', "\r\n")),
    ] {
        assert_eq!(
            json!(load(&TempDir::new().write("metrics.txt", &text)).unwrap()),
            expected
        );
    }
}

#[test]
fn unrelated_text_and_truncated_sample_are_rejected() {
    let table = [
        ("", NO_METRICS),
        ("go_goroutines 4\n", NO_METRICS),
        (&METRICS[..METRICS.len() - 1], "line 15: invalid sample of"),
    ];
    for (text, expected) in table {
        let error = load(&TempDir::new().write("metrics.txt", text))
            .unwrap_err()
            .to_string();
        assert!(error.contains(expected), "{error}");
    }
}
