//! The cluster itself, read with the rights of who asks: lists, page by page, and Karpenter's metrics.

#[cfg(test)]
mod tests;

use belay_decide::view::GroupKind;
use belay_simulate::objects::Kind;
use futures::future::join_all;
use jiff::Timestamp;
use kube::api::{DynamicObject, ListParams};
use kube::core::{ApiResource, GroupVersionKind, Request};
use kube::{Api, Client};
use serde::Deserialize;
use serde_json::value::RawValue;

use super::batch::{Batch, Decoded};
use super::collector::Collector;
use super::decode::{NOMINATED, PART_OF_LABEL, Syntax};
use super::header::{Header, Unread};
use super::kinds::TypeMeta;
use super::{Cluster, ReadError, karpenter_metrics};
use crate::cluster::client::describe;
use crate::cluster::watch::discovery::look_up;

/// Objects in one page: as many as `kubectl` asks for, so that a list of a large cluster is no one burden.
const PAGE: u32 = 500;

/// A page of a list. Its objects are decoded one by one, straight into what the planner reads of them.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Page<'a> {
    #[serde(default)]
    api_version: String,
    #[serde(default)]
    kind: String,
    #[serde(default)]
    metadata: PageMeta,
    #[serde(borrow, default)]
    items: Option<Vec<&'a RawValue>>,
}

#[derive(Default, Deserialize)]
struct PageMeta {
    #[serde(default, rename = "continue")]
    next: Option<String>,
}

impl Cluster {
    /// Reads a cluster, and Belay's configuration in this namespace of it. A kind that cannot be read is noted in the
    /// [header](Header::unread), and the others are read all the same.
    ///
    /// # Errors
    /// Where the API server is not reached, or lets nothing at all be read.
    pub async fn live(client: &Client, belay_namespace: &str, now: Timestamp) -> kube::Result<Self> {
        let mut header = Header::new(Some(now));
        header.server_version = Some(client.apiserver_version().await?.git_version);
        let mut gathering = Collector::default();
        let lists = join_all(Kind::ALL.iter().map(async |kind| (kind.name(), list(client, *kind).await))).await;
        let configuration = async {
            let maps = resource("ConfigMap");
            let maps: Api<DynamicObject> = Api::namespaced_with(client.clone(), belay_namespace, &maps);
            pages(
                client,
                maps.resource_url(),
                &ListParams::default().labels(&format!("{}={}", PART_OF_LABEL.0, PART_OF_LABEL.1)),
            )
            .await
        };
        let mut first = None;
        for (kind, result) in lists.into_iter().chain([("ConfigMap", configuration.await)]) {
            match result.and_then(|kept| kept.into_iter().try_for_each(|kept| gathering.take(kept)).map_err(failed)) {
                Ok(()) => header.read.push(kind.to_owned()),
                Err(error) => {
                    header.unread.push(Unread { kind: kind.to_owned(), message: describe(&error) });
                    first.get_or_insert(error);
                }
            }
        }
        match first {
            Some(error) if header.read.is_empty() => Err(error),
            _ => {
                gathering.header = Some(header);
                Ok(Self::of(gathering))
            }
        }
    }

    /// Adds Karpenter's metrics to a cluster that has NodePools, or why they cannot be had.
    pub async fn scrape_karpenter(&mut self, client: &Client) {
        let Some(header) = self.about.header.as_mut().filter(|_| self.about.kinds.contains(&Kind::NodePool)) else {
            return;
        };
        match karpenter_metrics::scrape(client).await {
            Ok(metrics) => header.karpenter_metrics = metrics,
            Err(message) => header.unread.push(Unread { kind: karpenter_metrics::KIND.to_owned(), message }),
        }
    }
}

/// Something of the core, which has one version.
fn resource(kind: &str) -> ApiResource {
    ApiResource::from_gvk(&GroupVersionKind::gvk("", "v1", kind))
}

/// All objects of a kind; none where it is not served.
async fn list(client: &Client, kind: Kind) -> kube::Result<Vec<Decoded>> {
    let mut wanted = ListParams::default();
    if kind == Kind::Event {
        wanted = wanted.fields(&format!("reason={NOMINATED}"));
    }
    let all: Api<DynamicObject> = if kind.group().is_empty() {
        Api::all_with(client.clone(), &resource(kind.name()))
    } else {
        match look_up(client, &GroupKind::new(kind.group(), kind.name())).await? {
            Some(served) => served.all(client),
            None => return Ok(Vec::new()),
        }
    };
    pages(client, all.resource_url(), &wanted).await
}

/// Reads a list page by page. One that grows too old on the way is begun anew, once.
async fn pages(client: &Client, path: &str, wanted: &ListParams) -> kube::Result<Vec<Decoded>> {
    let wanted = wanted.clone().limit(PAGE);
    let (mut page, mut all, mut has_expired) = (wanted.clone(), Vec::new(), false);
    loop {
        let request = Request::new(path).list(&page).map_err(kube::Error::BuildRequest)?;
        match client.request_text(request).await {
            Ok(text) => {
                let read: Page<'_> = serde_json::from_str(&text).map_err(kube::Error::SerdeError)?;
                all.append(&mut decode(&read)?);
                match read.metadata.next.filter(|token| !token.is_empty()) {
                    Some(token) => page = page.continue_token(&token),
                    None => return Ok(all),
                }
            }
            Err(kube::Error::Api(status)) if status.code == 410 && !has_expired => {
                (page, has_expired) = (wanted.clone(), true);
                all.clear();
            }
            Err(error) => return Err(error),
        }
    }
}

fn decode(page: &Page<'_>) -> kube::Result<Vec<Decoded>> {
    let list = TypeMeta { api_version: page.api_version.clone(), kind: page.kind.clone() };
    let read_as = list.items().unwrap_or_default().read_as();
    let mut batch = Batch::default();
    for item in page.items.iter().flatten() {
        batch.add(item.get(), Syntax::Flow, read_as, 1);
    }
    batch.read().map_err(failed)
}

/// What was answered makes no sense.
fn failed(trouble: super::error::LineError) -> kube::Error {
    let error: ReadError = trouble.of("the API server's answer");
    kube::Error::Service(error.into())
}
