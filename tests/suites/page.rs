//! Tests the HTML plan report in a real browser: its content, accessibility and security.
//!
//! The pages are the golden files of `crates/consolidation/plan-report/src/html/tests.rs`. `usual.html` contains one of each element, and
//! `hostile.html` is the same page with markup before every string.

#![expect(
    clippy::unwrap_used,
    reason = "a panic in a helper fails the calling test"
)]

mod browser;

use std::collections::BTreeSet;
use std::net::{SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::sync::mpsc::{TryRecvError, channel};

use browser::Browser;
use serde_json::{Value, json};

fn page(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("suites/page/pages")
        .join(name)
}

fn open(name: &str) -> Browser {
    Browser::open(&page(name)).unwrap()
}

const HEADLINE: &str = "9 nodes, $1,261 a month. 5 would do: $701 a month (-44%), in 3 steps.";

/// A script that expands all `details` elements.
const EXPAND_DETAILS: &str =
    "document.querySelectorAll('details').forEach((one) => { one.open = true; })";

#[test]
fn summary_comes_before_details() {
    let text = open("usual.html")
        .evaluate("document.body.innerText")
        .unwrap();
    let text = text.as_str().unwrap();
    let mut rest = text;
    for expected in [
        HEADLINE,
        "Pod shop/mailer-1 requests no CPU.",
        "saved a month",
        "Saves a month",
        "Cluster Autoscaler will not remove 2 of the 4 removable nodes",
        "$140 a month, 1 node (DoNotDisrupt)",
        "1. Remove 2 nodes",
        "node-a removed",
        "node-c receives 2 pods",
        "2. Replace 2 nodes with 1 new node",
        "batch (new 1) new",
        "batch (new 1) removed",
        "DoNotDisrupt 1 node",
        "cannot check whether pods can be evicted",
    ] {
        let Some((_, after)) = rest.split_once(expected) else {
            panic!("{expected:?} is missing or out of order:\n{text}")
        };
        rest = after;
    }
}

#[test]
fn pod_width_matches_request_for_selected_resource() {
    let mut browser = open("usual.html");
    // The pod requests 1 of the node's 3.92 CPUs and 2 of its 14 GiB.
    let share = "(() => { const pod = document.querySelector('.bar [title=\"shop/search-0\"]'); \
                 return pod.offsetWidth / pod.parentElement.clientWidth; })()";
    let mut assert_share_then_select_memory = |expected: f64| {
        let actual = browser.evaluate(share).unwrap().as_f64().unwrap();
        assert!(
            (actual - expected).abs() < 0.01,
            "expected {expected}, found {actual}"
        );
        browser
            .evaluate("document.getElementById('by-memory').click()")
            .unwrap();
    };
    assert_share_then_select_memory(1.0 / 3.92);
    assert_share_then_select_memory(2.0 / 14.0);
}

#[test]
fn markup_in_names_is_escaped() {
    let mut browser = open("usual.html");
    let elements = "[...document.querySelectorAll('*')].map((one) => [one.tagName, ...one.getAttributeNames()].join())";
    let usual = browser.evaluate(elements).unwrap();
    browser.show(&page("hostile.html")).unwrap();
    assert_eq!(browser.evaluate(elements).unwrap(), usual);
    let title = browser
        .evaluate("document.querySelector('.who strong').textContent")
        .unwrap();
    assert!(
        title
            .as_str()
            .unwrap()
            .contains("<script>alert(1)</script>\" onfocus='alert(2)' <!--"),
        "{title}"
    );
    assert_eq!(browser.requests().len(), 1, "{:?}", browser.requests());
}

/// Simulates injected markup that runs a script and loads an image from `server`. Returns whether the script ran.
fn inject_markup(browser: &mut Browser, server: SocketAddr) -> Value {
    let image = format!("http://{server}/");
    browser
        .evaluate(&format!("({})({image:?})", include_str!("page/intrude.js")))
        .unwrap()
}

#[test]
fn content_security_policy_blocks_scripts_and_requests() {
    let mut browser = open("usual.html");
    let server = TcpListener::bind((browser.instance.address(1), 0)).unwrap();
    let address = server.local_addr().unwrap();
    let (sender, requests) = channel();
    std::thread::spawn(move || {
        server
            .incoming()
            .try_for_each(|request| sender.send(request.is_ok()))
    });
    assert_eq!(inject_markup(&mut browser, address), json!(false));
    assert_eq!(requests.try_recv(), Err(TryRecvError::Empty));
    // Without its Content Security Policy, the same page allows both.
    let unguarded = std::fs::read_to_string(page("usual.html"))
        .unwrap()
        .replace("Content-Security-Policy", "");
    let file = browser.instance.work_dir().join("unguarded.html");
    std::fs::write(&file, unguarded).unwrap();
    browser.show(&file).unwrap();
    assert_eq!(inject_markup(&mut browser, address), json!(true));
    assert_eq!(requests.try_recv(), Ok(true));
}

#[test]
fn controls_are_keyboard_reachable_with_visible_focus() {
    let mut browser = open("usual.html");
    // Tab reaches only the selected radio button. The arrow keys reach the others.
    let controls = "const controls = [...document.querySelectorAll('a, summary, input:checked')]; controls.length";
    let count = browser.evaluate(controls).unwrap().as_u64().unwrap();
    let mut reached = BTreeSet::new();
    for _ in 0..count {
        browser.press("Tab", 9).unwrap();
        let at = "[controls.indexOf(document.activeElement), getComputedStyle(document.activeElement).outlineStyle]";
        let at = browser.evaluate(at).unwrap();
        assert_eq!(at[1], "solid", "{at}");
        reached.insert(at[0].as_i64().unwrap());
    }
    assert_eq!(reached, (0..i64::try_from(count).unwrap()).collect());
    browser
        .evaluate("document.getElementById('by-cpu').focus()")
        .unwrap();
    browser.press("ArrowRight", 39).unwrap();
    assert_eq!(
        browser
            .evaluate("document.getElementById('by-memory').checked")
            .unwrap(),
        json!(true)
    );
}

#[test]
fn accessibility_tree_has_roles_and_names() {
    let mut browser = open("usual.html");
    browser.evaluate(EXPAND_DETAILS).unwrap();
    let tree = browser
        .send_command("Accessibility.getFullAXTree", &json!({}))
        .unwrap();
    let nodes: Vec<(&str, &str)> = tree["nodes"]
        .as_array()
        .unwrap()
        .iter()
        .filter(|node| node["ignored"] == Value::Bool(false))
        .map(|node| {
            (
                node["role"]["value"].as_str().unwrap(),
                node["name"]["value"].as_str().unwrap_or_default(),
            )
        })
        .collect();
    for expected in [
        ("banner", ""),
        ("main", ""),
        ("navigation", "On this page"),
        ("heading", HEADLINE),
        ("radio", "Memory"),
        ("columnheader", "Pod"),
        ("rowheader", "4 shop/search-0"),
    ] {
        assert!(
            nodes.contains(&expected),
            "{expected:?} is not among {nodes:?}"
        );
    }
    let controls = ["link", "radio", "DisclosureTriangle"];
    let nameless = nodes
        .iter()
        .find(|(role, name)| controls.contains(role) && name.is_empty());
    assert_eq!(nameless, None);
}

#[test]
fn text_has_enough_contrast_in_light_and_dark_mode() {
    for name in ["usual.html", "hostile.html"] {
        let mut browser = open(name);
        browser.evaluate(EXPAND_DETAILS).unwrap();
        let mut backgrounds = BTreeSet::new();
        for scheme in ["light", "dark"] {
            browser.emulate("screen", scheme).unwrap();
            let contrast = browser.evaluate(include_str!("page/contrast.js")).unwrap();
            assert!(contrast["seen"].as_u64().unwrap() > 100, "{contrast}");
            assert_eq!(contrast["faint"], json!([]), "{scheme}");
            backgrounds.insert(
                browser
                    .evaluate("getComputedStyle(document.body).backgroundColor")
                    .unwrap()
                    .to_string(),
            );
        }
        assert_eq!(backgrounds.len(), 2, "{backgrounds:?}");
    }
}

#[test]
fn nothing_is_wider_than_the_window() {
    for name in ["usual.html", "hostile.html"] {
        let mut browser = open(name);
        browser.evaluate(EXPAND_DETAILS).unwrap();
        for width in [360, 700, 1200, 2000] {
            browser.resize(width).unwrap();
            let page_width = browser
                .evaluate("document.documentElement.scrollWidth")
                .unwrap()
                .as_u64()
                .unwrap();
            assert!(
                page_width <= u64::from(width),
                "{name} is {page_width} px wide in a {width} px window"
            );
        }
    }
}

#[test]
fn print_layout_shows_collapsed_move_tables() {
    let mut browser = open("usual.html");
    browser
        .evaluate("document.querySelectorAll('details').forEach((one) => { one.open = false; })")
        .unwrap();
    let visibility_script =
        "[...document.querySelectorAll('.moves table')].map((one) => one.checkVisibility())";
    assert_eq!(
        browser.evaluate(visibility_script).unwrap(),
        json!([false, false, false])
    );
    browser.emulate("print", "light").unwrap();
    assert_eq!(
        browser.evaluate(visibility_script).unwrap(),
        json!([true, true, true])
    );
}
