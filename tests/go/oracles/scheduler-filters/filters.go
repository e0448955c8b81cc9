package main

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/client-go/tools/events"
	fwk "k8s.io/kube-scheduler/framework"
	"k8s.io/kubernetes/pkg/scheduler"
	"k8s.io/kubernetes/pkg/scheduler/backend/cache"
	"k8s.io/kubernetes/pkg/scheduler/framework"
)

// Question is a cluster, and the pods to schedule in it.
type Question struct {
	// Objects are API objects, with apiVersion and kind.
	Objects []json.RawMessage `json:"objects"`
	// Without lists nodes to remove, together with their pods.
	Without []string `json:"without"`
	// Steps run in order. A step's pod is not on any node before that step.
	Steps []Step `json:"steps"`
}

// Step is a pod, as namespace/name, and the node on which it is placed after the filters ran, regardless of their result.
type Step struct {
	Pod string `json:"pod"`
	To  string `json:"to"`
}

// Answer has an entry for each step.
type Answer struct {
	Steps []Verdict `json:"steps"`
}

// Verdict is the filters' result for one pod.
type Verdict struct {
	// Refused maps each rejected node to the first plugin that rejects it, in kube-scheduler's order.
	Refused map[string]string `json:"refused"`
	// Unschedulable is the plugin that rejects the pod before any node is checked, and Message is its reason.
	Unschedulable string `json:"unschedulable,omitempty"`
	Message       string `json:"message,omitempty"`
}

func key(pod *corev1.Pod) string { return pod.Namespace + "/" + pod.Name }

func (q Question) answer() (*Answer, error) {
	found, err := read(q.Objects)
	if err != nil {
		return nil, err
	}
	nodes := slices.DeleteFunc(of[*corev1.Node](found), func(node *corev1.Node) bool {
		return slices.Contains(q.Without, node.Name)
	})
	there := sets.New[string]()
	for _, node := range nodes {
		there.Insert(node.Name)
	}
	pods, moving := map[string]*corev1.Pod{}, sets.New[string]()
	for _, step := range q.Steps {
		moving.Insert(step.Pod)
	}
	var running []*corev1.Pod
	for _, pod := range of[*corev1.Pod](found) {
		pods[key(pod)] = pod
		// kube-scheduler does not watch terminated pods (newPodInformer in pkg/scheduler/scheduler.go).
		ended := pod.Status.Phase == corev1.PodSucceeded || pod.Status.Phase == corev1.PodFailed
		if there.Has(pod.Spec.NodeName) && !moving.Has(key(pod)) && !ended {
			running = append(running, pod)
		}
	}
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	client, factory, err := found.informers()
	if err != nil {
		return nil, err
	}
	snapshot := cache.NewSnapshot(running, nodes)
	recorder := func(string) events.EventRecorderLogger { return events.NewFakeRecorder(0) }
	made, err := scheduler.New(ctx, client, factory, nil, recorder, scheduler.WithNodeInfoSnapshot(snapshot))
	if err != nil {
		return nil, fmt.Errorf("creating kube-scheduler, %w", err)
	}
	filters := filters{made.Profiles[corev1.DefaultSchedulerName], snapshot}
	answer := &Answer{}
	for _, step := range q.Steps {
		pod, ok := pods[step.Pod]
		if !ok {
			return nil, fmt.Errorf("pod %s not found", step.Pod)
		}
		pod = pod.DeepCopy()
		pod.Spec.NodeName = ""
		verdict, err := filters.step(ctx, pod, step.To)
		if err != nil {
			return nil, fmt.Errorf("running the filters for %s, %w", step.Pod, err)
		}
		answer.Steps = append(answer.Steps, verdict)
	}
	return answer, nil
}

// filters is a scheduler profile's framework, and the snapshot that it reads.
type filters struct {
	framework.Framework
	snapshot *cache.Snapshot
}

func (f filters) step(ctx context.Context, pod *corev1.Pod, to string) (Verdict, error) {
	state := framework.NewCycleState()
	verdict, err := f.verdict(ctx, state, pod)
	if err != nil || to == "" {
		return verdict, err
	}
	placed := pod.DeepCopy()
	placed.Spec.NodeName = to
	if verdict.Refused[to] == "" && verdict.Unschedulable == "" {
		// Reserve, so that later pods see this pod's volumes as bound.
		if status := f.RunReservePluginsReserve(ctx, state, placed, to); !status.IsSuccess() {
			verdict.Refused[to] = status.Plugin()
		}
	}
	info, err := framework.NewPodInfo(placed)
	if err != nil {
		return verdict, err
	}
	return verdict, f.snapshot.AssumePod(info)
}

// verdict runs the filters like schedulePod and findNodesThatFitPod in pkg/scheduler/schedule_one.go, but on all nodes.
func (f filters) verdict(ctx context.Context, state fwk.CycleState, pod *corev1.Pod) (Verdict, error) {
	verdict := Verdict{Refused: map[string]string{}}
	for _, plugin := range f.PreEnqueuePlugins() {
		if status := plugin.PreEnqueue(ctx, pod); !status.IsSuccess() {
			verdict.Unschedulable, verdict.Message = plugin.Name(), status.Message()
			return verdict, nil
		}
	}
	nodes, err := f.snapshot.NodeInfos().List()
	if err != nil {
		return verdict, err
	}
	chosen, status, choosers := f.RunPreFilterPlugins(ctx, state, pod)
	if !status.IsSuccess() && choosers.Len() == 0 {
		if !status.IsRejected() {
			return verdict, status.AsError()
		}
		verdict.Unschedulable, verdict.Message = status.Plugin(), status.Message()
		return verdict, nil
	}
	for _, node := range nodes {
		name := node.Node().Name
		if !chosen.AllNodes() && !chosen.NodeNames.Has(name) {
			verdict.Refused[name] = sets.List(choosers)[0]
			continue
		}
		if status := f.RunFilterPlugins(ctx, state, pod, node); !status.IsSuccess() {
			if !status.IsRejected() {
				return verdict, status.AsError()
			}
			verdict.Refused[name] = status.Plugin()
		}
	}
	return verdict, nil
}
