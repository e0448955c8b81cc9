//! Generates the manual's picture of `belay drain` from a run on a pseudo-terminal.

mod example;
mod svg;

use std::num::NonZeroU16;

use anyhow::{Context as _, ensure};
use belay_e2e::terminal::Terminal;
use belay_e2e::world::{Namespace, test_alone};
use belay_testing::generated::assert_generated;
use serde_json::json;

use super::operator::Operator;
use super::run::RUN_WITHIN;
use super::scene::{start, web};
use super::terminal::QUESTION;
use crate::support::SOON;

const COMMAND: &str = "belay drain node-1";
const COLUMNS: NonZeroU16 = NonZeroU16::new(116).unwrap();
const ROWS: NonZeroU16 = NonZeroU16::new(50).unwrap();

/// The picture has these names instead of the random ones.
const POD: &str = "checkout-7d9c6b5f48-x2k4p";
const REPLACEMENT: &str = "checkout-7d9c6b5f48-q8w5n";

/// The last state of the view while the replacement is not ready.
const WAITING: &str = "is not available yet";

#[test]
fn readme_shows_a_real_run() {
    // The forecast would include the nodes and workloads of other tests.
    test_alone("readme", async |ns: &Namespace| {
        let cluster = ns.cluster();
        let shop = cluster.namespace_named("shop".to_owned()).await?;
        cluster.add_nodes(&["node-1".to_owned()]).await?;
        let resources =
            serde_json::from_value(json!({"requests": {"cpu": "100m", "memory": "128Mi"}}))?;
        let checkout = web(&shop, "checkout").pre_stop(1).edit(|deployment| {
            let pod = deployment.spec.template.spec.get_or_insert_default();
            (pod.node_selector, pod.containers[0].resources) = (None, resources);
        });
        let (checkout, pod) = start(checkout).await?;
        cluster.add_nodes(&["node-2".to_owned()]).await?;
        let (gate, operator) = (checkout.block_readiness(), Operator::create(ns).await?);

        let belay = cluster.belay_binary().await?.to_string_lossy().into_owned();
        let words: Vec<&str> = [belay.as_str()]
            .into_iter()
            .chain(COMMAND.split(' ').skip(1))
            .collect();
        let mut terminal =
            Terminal::start(cluster, &operator.kubeconfig, COLUMNS.get(), &words).await?;
        ns.eventually("the command asks", SOON, async || {
            ensure!(
                terminal.output().contains(QUESTION),
                "{}",
                terminal.output()
            );
            Ok(())
        })
        .await?;
        terminal.press("y\n").await?;
        let replacement = checkout.unready_pod(SOON).await?;
        // The length of the ReplicaSet's hash varies, and determines the width of a column.
        let [header, fixed_header] =
            [&*pod.name, POD].map(|name| format!("POD{}", " ".repeat(name.len())));
        let waiting = async || {
            let screen = screen(&terminal.output().replace(&header, &fixed_header));
            ensure!(
                screen.contents().trim_end().ends_with(WAITING),
                "{}",
                screen.contents()
            );
            Ok(screen)
        };
        let picture = svg::render(
            &ns.eventually("the view shows the replacement", SOON, waiting)
                .await?,
        );
        gate.open();
        ensure!(
            terminal.exit(RUN_WITHIN).await? == Some(0),
            "{}",
            terminal.output()
        );

        let server = cluster.control_plane().server().ip().to_string();
        // The estimate includes the time that the first pod took to start.
        let (_, estimate) = picture
            .split_once("will drain in ")
            .with_context(|| picture.clone())?;
        let estimate = estimate.split('.').next().unwrap_or_default().to_owned();
        let variable = [
            (&*pod.name, POD),
            (&replacement.name, REPLACEMENT),
            (&server, "example.com"),
            (&estimate, "about 31 s"),
            ("times out at 09:30:00Z", "times out at 10:00:00Z"),
        ];
        let picture = variable.iter().fold(picture, |picture, (actual, fixed)| {
            picture.replace(actual, fixed)
        });
        assert_generated("docs/images/drain-terminal.svg", &picture);
        Ok(())
    });
}

/// Returns what a terminal shows after this output, with fixed times and one frame of the spinner.
fn screen(output: &str) -> vt100::Screen {
    let is_spinner = |letter: char| ('\u{2800}'..='\u{28ff}').contains(&letter);
    let mut bytes = output.replace(is_spinner, "⠙").into_bytes();
    for start in 0..bytes.len() {
        if let Some(time @ [_, _, b':', _, _, b':', _, _, b'Z']) = bytes.get_mut(start..start + 9) {
            time.copy_from_slice(b"09:30:00Z");
        }
        if let Some(time @ [_, _, b':', _, _, b':', _, _, b' ']) = bytes.get_mut(start..start + 9) {
            time.copy_from_slice(b"00:00:04 ");
        }
    }
    let mut parser = vt100::Parser::new(ROWS, COLUMNS, 0);
    parser.process(format!("$ {COMMAND}\r\n").as_bytes());
    parser.process(&bytes);
    parser.screen().clone()
}
