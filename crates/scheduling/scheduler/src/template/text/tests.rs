use std::collections::BTreeMap;

use crate::template::{
    AllocatedDevice, NoRoom, NodeTemplate, PodSource, TemplateDevice, TemplatePod, TemplateReport,
    TemplateTaint, Unpredictable,
};
use belay_messages::{Reason, Warning, WarningReason};

use belay_terminal::page::{HumanReadable as _, Page};

fn map(entries: &[(&str, &str)]) -> BTreeMap<String, String> {
    entries
        .iter()
        .map(|&(key, value)| (key.to_owned(), value.to_owned()))
        .collect()
}

fn text(report: &TemplateReport) -> String {
    let mut page = Page::new(Some(80), false);
    report.write(&mut page);
    page.text().to_owned()
}

#[test]
fn template_shows_free_capacity_first_and_groups_devices() {
    let monitor = TemplatePod {
        pod: "nvidia/monitor".into(),
        source: PodSource::DaemonSet,
        missing: true,
        requests: map(&[("cpu", "590m")]),
        devices: vec![AllocatedDevice {
            claim: "gpu".into(),
            device: "gpu-0".into(),
            ..AllocatedDevice::default()
        }],
        because: None,
    };
    let because = Some(NoRoom {
        reason: Reason::HostPorts,
        message: "80".into(),
    });
    let proxy = TemplatePod {
        pod: "edge/proxy".into(),
        missing: false,
        because,
        ..monitor.clone()
    };
    let device = |number: usize| TemplateDevice {
        driver: "gpu.example.com".into(),
        device: format!("gpu-{number}"),
        free: number > 0,
        taken_by: if number > 0 {
            Vec::new()
        } else {
            vec![monitor.pod.clone()]
        },
        ..TemplateDevice::default()
    };
    let template = NodeTemplate {
        node_pool: Some("gpu".into()),
        from: "node-a".into(),
        instance_type: Some("p5.48xlarge".into()),
        labels: map(&[("team", "\u{1b}[2J")]),
        unpredictable_labels: vec!["rack".into()],
        taints: vec![TemplateTaint {
            key: "gpu".into(),
            value: String::new(),
            effect: "NoSchedule".into(),
        }],
        free: map(&[("cpu", "3410m"), ("pods", "51")]),
        devices: (0..8).map(device).collect(),
        pods: vec![monitor, proxy],
        differences: vec!["node-b has 7 devices".into()],
    };
    let unknown = Unpredictable {
        pod: Some("net/agent".into()),
        claim: Some("nic".into()),
        node_pool: Some("gpu".into()),
        reason: Reason::NonLocalDevice,
        message: "not a node-local device".into(),
    };
    let expected = r"New node in pool gpu (p5.48xlarge)
  Free:   cpu 3410m, pods 51, 7 of 8 devices
  From:   node-a
  Taints: gpu:NoSchedule

  POD             SOURCE              CPU   MEMORY  DETAILS
  nvidia/monitor  DaemonSet, missing  590m  -       claim gpu: gpu-0
  edge/proxy      DaemonSet           590m  -       does not fit (HostPorts): 80

  DRIVER           DEVICES                         FREE
  gpu.example.com  gpu-0                           no    used by nvidia/monitor
  gpu.example.com  gpu-1, gpu-2, gpu-3 and 4 more  yes

  Differences between existing nodes:
    node-b has 7 devices

  Labels:
    team=\u{1b}[2J

  Labels that cannot be predicted:
    rack

Cannot be predicted for new nodes
  POD        POOL  REASON          MESSAGE
  net/agent  gpu   NonLocalDevice  claim nic: not a node-local device
";
    let report = TemplateReport {
        templates: vec![template],
        unpredictable: vec![unknown],
        ..TemplateReport::default()
    };
    assert_eq!(text(&report), expected);
}

#[test]
fn warnings_are_shown_once_after_first_summary() {
    let warnings = vec![Warning::new(
        WarningReason::AssumedSetting,
        "A gate is assumed.",
    )];
    for count in 0..3 {
        let templates = vec![NodeTemplate::default(); count];
        let text = text(&TemplateReport {
            warnings: warnings.clone(),
            templates,
            ..TemplateReport::default()
        });
        let summary = text.split("No DaemonSet pods").next().unwrap();
        assert!(
            summary.contains("A gate is assumed.") && text.matches("Warnings").count() == 1,
            "{text}"
        );
    }
}

#[test]
fn report_without_pools_suggests_alternatives() {
    assert!(text(&TemplateReport::default()).contains("Specify a node name, or set --group-label"));
}
