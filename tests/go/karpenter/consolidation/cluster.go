package main

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/runtime"
	clocktesting "k8s.io/utils/clock/testing"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"

	kwok "sigs.k8s.io/karpenter/kwok/cloudprovider"
	v1 "sigs.k8s.io/karpenter/pkg/apis/v1"
	"sigs.k8s.io/karpenter/pkg/cloudprovider"
	"sigs.k8s.io/karpenter/pkg/controllers/disruption"
	"sigs.k8s.io/karpenter/pkg/controllers/provisioning"
	"sigs.k8s.io/karpenter/pkg/controllers/state"
	"sigs.k8s.io/karpenter/pkg/controllers/state/informer"
	"sigs.k8s.io/karpenter/pkg/events"
	"sigs.k8s.io/karpenter/pkg/state/cost"
)

// karpenter holds the components of Karpenter's disruption controller, populated with one question's objects.
type karpenter struct {
	store       *store
	clock       *clocktesting.FakeClock
	provider    cloudprovider.CloudProvider
	cluster     *state.Cluster
	costs       *cost.ClusterCost
	provisioner *provisioning.Provisioner
	queue       *disruption.Queue
	notes       notes
}

func (q Question) karpenter(ctx context.Context, store *store) (*karpenter, error) {
	if err := store.replace(q.Objects); err != nil {
		return nil, err
	}
	types, err := q.instanceTypes(ctx)
	if err != nil {
		return nil, fmt.Errorf("reading the instance types, %w", err)
	}
	k := &karpenter{store: store, clock: clocktesting.NewFakeClock(q.Now), notes: notes{}}
	k.provider = kwok.NewCloudProvider(ctx, store, types)
	k.cluster = state.NewCluster(k.clock, store, k.provider)
	k.costs = cost.NewClusterCost(ctx, k.provider, store)
	// Devices and capacity buffers are behind feature gates that are disabled by default, so their caches can be nil.
	k.provisioner = provisioning.NewProvisioner(store, k.notes, k.provider, k.cluster, k.clock, nil, nil)
	k.queue = disruption.NewQueue(store, k.notes, k.cluster, k.clock, k.provisioner)
	if err := k.fill(ctx); err != nil {
		return nil, err
	}
	return k, k.nominate(ctx, q.Now)
}

// fill populates the cluster state through Karpenter's informer controllers. Objects are sorted by name, so that sums of
// prices and costs round identically in every run. Errors, such as for a node whose NodePool was deleted, are ignored: in a
// real cluster the controllers would retry forever, and the state would be the same as here.
func (k *karpenter) fill(ctx context.Context) error {
	for _, one := range []struct {
		list       client.ObjectList
		controller interface {
			Reconcile(context.Context, reconcile.Request) (reconcile.Result, error)
		}
	}{
		{&v1.NodeClaimList{}, informer.NewNodeClaimController(k.store, k.provider, k.cluster, k.costs)},
		{&corev1.NodeList{}, informer.NewNodeController(k.store, k.cluster)},
		{&corev1.PodList{}, informer.NewPodController(k.store, k.cluster)},
		{&appsv1.DaemonSetList{}, informer.NewDaemonSetController(k.store, k.cluster)},
	} {
		if err := k.store.List(ctx, one.list); err != nil {
			return err
		}
		var keys []client.ObjectKey
		if err := meta.EachListItem(one.list, func(object runtime.Object) error {
			keys = append(keys, client.ObjectKeyFromObject(object.(client.Object)))
			return nil
		}); err != nil {
			return err
		}
		slices.SortFunc(keys, func(a, b client.ObjectKey) int { return strings.Compare(a.String(), b.String()) })
		for _, key := range keys {
			_, _ = one.controller.Reconcile(ctx, reconcile.Request{NamespacedName: key})
		}
	}
	return nil
}

// nominate marks the nodes that are nominated for pods. In a real cluster Karpenter keeps this in memory. Here it is
// restored from Events (NominatePodEvent in pkg/controllers/provisioning/scheduling/events.go).
func (k *karpenter) nominate(ctx context.Context, now time.Time) error {
	published := &corev1.EventList{}
	if err := k.store.List(ctx, published); err != nil {
		return err
	}
	for _, event := range published.Items {
		_, name, found := strings.Cut(event.Message, "node/")
		if event.Reason != events.Nominated || !found {
			continue
		}
		node := &corev1.Node{}
		if err := k.store.Get(ctx, client.ObjectKey{Name: name}, node); err != nil {
			// The node may have been deleted since the Event.
			continue
		}
		k.clock.SetTime(event.LastTimestamp.Time)
		k.cluster.NominateNodeForPod(ctx, node.Spec.ProviderID)
	}
	k.clock.SetTime(now)
	return nil
}

// notes maps each node to Karpenter's latest message about why it is not disrupted.
type notes map[string]string

// Publish records the Events that Karpenter would send to the cluster.
func (n notes) Publish(published ...events.Event) {
	for _, event := range published {
		node, ok := event.InvolvedObject.(*corev1.Node)
		if ok && (event.Reason == events.Unconsolidatable || event.Reason == events.DisruptionBlocked) {
			n[node.Name] = event.Message
		}
	}
}
