package main

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	storagev1 "k8s.io/api/storage/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/kubernetes/scheme"
	"k8s.io/client-go/rest"
	toolscache "k8s.io/client-go/tools/cache"
	"sigs.k8s.io/controller-runtime/pkg/cache"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/apiutil"

	"sigs.k8s.io/karpenter/kwok/apis/v1alpha1"
	v1 "sigs.k8s.io/karpenter/pkg/apis/v1"
)

// kinds are the kinds that the disruption code reads, with their scopes.
var kinds = map[client.Object]meta.RESTScope{
	&corev1.Event{}:                 meta.RESTScopeNamespace,
	&corev1.Namespace{}:             meta.RESTScopeRoot,
	&corev1.Node{}:                  meta.RESTScopeRoot,
	&corev1.PersistentVolume{}:      meta.RESTScopeRoot,
	&corev1.PersistentVolumeClaim{}: meta.RESTScopeNamespace,
	&corev1.Pod{}:                   meta.RESTScopeNamespace,
	&appsv1.DaemonSet{}:             meta.RESTScopeNamespace,
	&policyv1.PodDisruptionBudget{}: meta.RESTScopeNamespace,
	&storagev1.CSINode{}:            meta.RESTScopeRoot,
	&storagev1.StorageClass{}:       meta.RESTScopeRoot,
	&storagev1.VolumeAttachment{}:   meta.RESTScopeRoot,
	&v1.NodeClaim{}:                 meta.RESTScopeRoot,
	&v1.NodePool{}:                  meta.RESTScopeRoot,
	&v1alpha1.KWOKNodeClass{}:       meta.RESTScopeRoot,
}

// store is the client that Karpenter reads from. It uses controller-runtime's cache, so that reads cost the same as in a
// real cluster. Its informers do not contact an API server; [store.replace] populates them.
//
// The embedded client is nil, because Karpenter writes nothing while it decides.
type store struct {
	client.Client
	cache    cache.Cache
	indexers map[schema.GroupVersionKind]toolscache.Indexer
}

func newStore() (*store, error) {
	mapper := meta.NewDefaultRESTMapper(nil)
	for object, scope := range kinds {
		gvk, err := apiutil.GVKForObject(object, scheme.Scheme)
		if err != nil {
			return nil, err
		}
		mapper.Add(gvk, scope)
	}
	made := &store{indexers: map[schema.GroupVersionKind]toolscache.Indexer{}}
	var err error
	made.cache, err = cache.New(&rest.Config{}, cache.Options{
		HTTPClient: &http.Client{},
		Scheme:     scheme.Scheme,
		Mapper:     mapper,
		NewInformer: func(_ toolscache.ListerWatcher, object runtime.Object, _ time.Duration, indexers toolscache.Indexers) toolscache.SharedIndexInformer {
			informer := toolscache.NewSharedIndexInformer(&toolscache.ListWatch{}, object, 0, indexers)
			if gvk, err := apiutil.GVKForObject(object, scheme.Scheme); err == nil {
				made.indexers[gvk] = informer.GetIndexer()
			}
			return toldInformer{informer}
		},
	})
	if err != nil {
		return nil, err
	}
	if err := made.index(); err != nil {
		return nil, err
	}
	ctx := context.Background()
	go func() {
		if err := made.cache.Start(ctx); err != nil {
			fail(err)
		}
	}()
	if !made.cache.WaitForCacheSync(ctx) {
		return nil, fmt.Errorf("the cache did not start")
	}
	return made, nil
}

// index creates the informers for all kinds, and the indexes from pkg/operator/operator.go that are needed here.
func (s *store) index() error {
	ctx := context.Background()
	for object := range kinds {
		if _, err := s.cache.GetInformer(ctx, object, cache.BlockUntilSynced(false)); err != nil {
			return err
		}
	}
	for _, index := range []struct {
		object client.Object
		field  string
		value  func(client.Object) string
	}{
		{&corev1.Pod{}, "spec.nodeName", func(o client.Object) string { return o.(*corev1.Pod).Spec.NodeName }},
		{&corev1.Node{}, "spec.providerID", func(o client.Object) string { return o.(*corev1.Node).Spec.ProviderID }},
		{&v1.NodeClaim{}, "status.providerID", func(o client.Object) string { return o.(*v1.NodeClaim).Status.ProviderID }},
		{&storagev1.VolumeAttachment{}, "spec.nodeName", func(o client.Object) string {
			return o.(*storagev1.VolumeAttachment).Spec.NodeName
		}},
	} {
		value := func(o client.Object) []string { return []string{index.value(o)} }
		if err := s.cache.IndexField(ctx, index.object, index.field, value); err != nil {
			return err
		}
	}
	return nil
}

// replace replaces all cached objects. It skips kinds that Karpenter does not read.
func (s *store) replace(objects []json.RawMessage) error {
	held := map[schema.GroupVersionKind][]any{}
	for _, raw := range objects {
		object, gvk, err := scheme.Codecs.UniversalDeserializer().Decode(raw, nil, nil)
		if runtime.IsNotRegisteredError(err) {
			continue
		}
		if err != nil {
			return fmt.Errorf("reading an object, %w", err)
		}
		held[*gvk] = append(held[*gvk], object)
	}
	for gvk, indexer := range s.indexers {
		if err := indexer.Replace(held[gvk], ""); err != nil {
			return err
		}
	}
	return nil
}

// Get reads one object.
func (s *store) Get(ctx context.Context, key client.ObjectKey, object client.Object, options ...client.GetOption) error {
	return s.cache.Get(ctx, key, object, options...)
}

// List reads a list of objects.
func (s *store) List(ctx context.Context, list client.ObjectList, options ...client.ListOption) error {
	return s.cache.List(ctx, list, options...)
}

// toldInformer is an informer that is populated directly and always reports that it is synced.
type toldInformer struct {
	toolscache.SharedIndexInformer
}

func (toldInformer) HasSynced() bool { return true }

func (toldInformer) Run(stop <-chan struct{}) { <-stop }

func (toldInformer) RunWithContext(ctx context.Context) { <-ctx.Done() }
