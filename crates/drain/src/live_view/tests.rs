use super::*;

#[test]
fn view_shows_every_node_in_progress_within_24_rows() {
    let nodes: Vec<String> = (0..40).map(|number| format!("node-{number}")).collect();
    for in_progress in 1..=16 {
        let mut view = LiveView::new(nodes.clone());
        for node in &nodes[..in_progress] {
            view.set_waits(node, &vec![Wait::only("terminating"); 30].concat());
        }
        let lines = view.lines();
        let shown = lines
            .iter()
            .filter(|line| line.contains("0 pods removed"))
            .count();
        assert!(
            shown == in_progress && lines.len() < 24,
            "{}",
            lines.join("\n")
        );
    }
}
