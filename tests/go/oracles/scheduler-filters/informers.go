package main

import (
	"context"
	"encoding/json"
	"fmt"
	"reflect"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	resourcev1 "k8s.io/api/resource/v1"
	storagev1 "k8s.io/api/storage/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/kubernetes/fake"
	"k8s.io/client-go/kubernetes/scheme"
	"k8s.io/client-go/tools/cache"
)

// kinds are the kinds that kube-scheduler's filters read. Other kinds are not passed to it.
var kinds = []runtime.Object{
	&appsv1.ReplicaSet{},
	&appsv1.StatefulSet{},
	&corev1.Namespace{},
	&corev1.Node{},
	&corev1.PersistentVolume{},
	&corev1.PersistentVolumeClaim{},
	&corev1.Pod{},
	&corev1.ReplicationController{},
	&corev1.Service{},
	&policyv1.PodDisruptionBudget{},
	&resourcev1.DeviceClass{},
	&resourcev1.ResourceClaim{},
	&resourcev1.ResourceSlice{},
	&storagev1.CSIDriver{},
	&storagev1.CSINode{},
	&storagev1.CSIStorageCapacity{},
	&storagev1.StorageClass{},
	&storagev1.VolumeAttachment{},
}

// objects are a question's objects, by Go type.
type objects map[reflect.Type][]any

func read(raw []json.RawMessage) (objects, error) {
	found := objects{}
	for _, one := range raw {
		object, _, err := scheme.Codecs.UniversalDeserializer().Decode(one, nil, nil)
		if runtime.IsNotRegisteredError(err) {
			// For example, Karpenter's kinds.
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("reading an object, %w", err)
		}
		found[reflect.TypeOf(object)] = append(found[reflect.TypeOf(object)], object)
	}
	return found, nil
}

// of returns the objects of one type.
func of[T runtime.Object](found objects) []T {
	var typed []T
	for _, object := range found[reflect.TypeFor[T]()] {
		typed = append(typed, object.(T))
	}
	return typed
}

// informers returns prepopulated informers that deliver all objects to a handler before its registration returns. Real
// informers deliver asynchronously, so there would be no way to know when kube-scheduler has seen every object.
func (o objects) informers() (kubernetes.Interface, informers.SharedInformerFactory, error) {
	client := fake.NewClientset()
	factory := informers.NewSharedInformerFactory(client, 0)
	for _, kind := range kinds {
		indexers := cache.Indexers{cache.NamespaceIndex: cache.MetaNamespaceIndexFunc}
		informer := cache.NewSharedIndexInformer(&cache.ListWatch{}, kind, 0, indexers)
		if err := informer.GetIndexer().Replace(o[reflect.TypeOf(kind)], ""); err != nil {
			return nil, nil, err
		}
		factory.InformerFor(kind, func(kubernetes.Interface, time.Duration) cache.SharedIndexInformer {
			return toldInformer{informer}
		})
	}
	return client, factory, nil
}

// toldInformer is an informer that is populated directly and always reports that it is synced.
type toldInformer struct {
	cache.SharedIndexInformer
}

func (i toldInformer) AddEventHandler(handler cache.ResourceEventHandler) (cache.ResourceEventHandlerRegistration, error) {
	for _, object := range i.GetStore().List() {
		handler.OnAdd(object, true)
	}
	return told{}, nil
}

func (i toldInformer) AddEventHandlerWithResyncPeriod(handler cache.ResourceEventHandler, _ time.Duration) (cache.ResourceEventHandlerRegistration, error) {
	return i.AddEventHandler(handler)
}

func (i toldInformer) AddEventHandlerWithOptions(handler cache.ResourceEventHandler, _ cache.HandlerOptions) (cache.ResourceEventHandlerRegistration, error) {
	return i.AddEventHandler(handler)
}

func (toldInformer) HasSynced() bool { return true }

func (toldInformer) HasSyncedChecker() cache.DoneChecker { return told{} }

func (toldInformer) RunWithContext(ctx context.Context) { <-ctx.Done() }

// told is a handler registration that is already synced.
type told struct{}

func (told) HasSynced() bool { return true }

func (told) HasSyncedChecker() cache.DoneChecker { return told{} }

func (told) Name() string { return "told" }

func (told) Done() <-chan struct{} {
	done := make(chan struct{})
	close(done)
	return done
}
