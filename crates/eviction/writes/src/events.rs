//! Writes Events sequentially in a background task, so that they never block other writes.

use std::sync::Arc;

use belay_holds::action::{Event, Reference};
use k8s_openapi::api::core::v1::ObjectReference;
use kube::Client;
use kube::runtime::events::{Event as KubeEvent, EventType, Recorder, Reporter};
use tokio::sync::mpsc;

use belay_client::call::{result_label, with_timeout};
use belay_client::rate::TokenBucket;
use belay_metrics::Metrics;

/// Capacity of the Event queue. Draining ten full nodes creates three Events for each of their 1,100 pods.
pub(super) const EVENT_QUEUE: usize = 4096;

/// Sustained rate limit for Events, so that they do not compete with the writes that a drain waits for.
const EVENTS_PER_SECOND: u32 = 10;

pub(super) struct QueuedEvent {
    pub(super) event: Event,
    /// If true, the Event is never merged into the series of an earlier Event.
    pub(super) is_distinct: bool,
}

/// Writes queued Events at a limited rate until the queue is closed. An Event whose write fails is logged and dropped.
pub(super) async fn publish_all(
    client: Client,
    reporter: Reporter,
    mut queue: mpsc::Receiver<QueuedEvent>,
    metrics: Arc<Metrics>,
) {
    let rate = TokenBucket::new(EVENTS_PER_SECOND);
    let shared_recorder = Recorder::new(client.clone(), reporter.clone());

    while let Some(QueuedEvent { event, is_distinct }) = queue.recv().await {
        // A recorder merges Events that differ only in their note, but only with Events that it wrote itself.
        let recorder = if is_distinct {
            &Recorder::new(client.clone(), reporter.clone())
        } else {
            &shared_recorder
        };

        rate.take().await;
        let regarding = &event.regarding;
        let object = format!(
            "Event {} on {} {}/{}",
            event.reason, regarding.kind, event.namespace, regarding.name
        );
        let result = with_timeout(object, publish(recorder, &event)).await;

        metrics.count_write("Event", result_label(&result));
        if let Err(error) = result {
            tracing::warn!(
                %error,
                "failed to publish an Event; dropping it (if this repeats, check the RBAC permission to create Events)"
            );
        }
    }
}

async fn publish(recorder: &Recorder, event: &Event) -> kube::Result<()> {
    let regarding = reference(&event.namespace, &event.regarding);
    let secondary = event
        .related
        .as_ref()
        .map(|related| reference(&event.namespace, related));
    let type_ = if event.warning {
        EventType::Warning
    } else {
        EventType::Normal
    };

    let event = KubeEvent {
        type_,
        reason: event.reason.to_owned(),
        note: Some(event.note.clone()),
        action: event.action.to_owned(),
        secondary,
    };
    recorder.publish(&event, &regarding).await
}

fn reference(namespace: &str, object: &Reference) -> ObjectReference {
    ObjectReference {
        api_version: Some(object.api_version.to_owned()),
        kind: Some(object.kind.to_owned()),
        namespace: (!namespace.is_empty()).then(|| namespace.to_owned()),
        name: Some(object.name.clone()),
        uid: Some(object.uid.clone()),
        field_path: object.field.clone(),
        ..ObjectReference::default()
    }
}
