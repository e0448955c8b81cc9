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

// Question is a cluster, and pods that look for a node there.
type Question struct {
	// Objects are those of the API server, with apiVersion and kind.
	Objects []json.RawMessage `json:"objects"`
	// Without are nodes that are gone, with their pods.
	Without []string `json:"without"`
	// Steps are taken one after the other. None of their pods is on a node before its step.
	Steps []Step `json:"steps"`
}

// Step is a pod, as namespace/name, and the node on which it is put once the filters were asked, whatever they said.
type Step struct {
	Pod string `json:"pod"`
	To  string `json:"to"`
}

// Answer has an entry for each step.
type Answer struct {
	Steps []Verdict `json:"steps"`
}

// Verdict is what the filters say of one pod.
type Verdict struct {
	// Refused has the first plugin that refuses, in kube-scheduler's order, for each node that is refused.
	Refused map[string]string `json:"refused"`
	// Unschedulable is the plugin that refuses the pod before it looks at any node, and Message says why.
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
		// kube-scheduler hears nothing of pods that have ended (newPodInformer of pkg/scheduler/scheduler.go).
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
		return nil, fmt.Errorf("making kube-scheduler, %w", err)
	}
	filters := filters{made.Profiles[corev1.DefaultSchedulerName], snapshot}
	answer := &Answer{}
	for _, step := range q.Steps {
		pod, ok := pods[step.Pod]
		if !ok {
			return nil, fmt.Errorf("there is no pod %s", step.Pod)
		}
		pod = pod.DeepCopy()
		pod.Spec.NodeName = ""
		verdict, err := filters.step(ctx, pod, step.To)
		if err != nil {
			return nil, fmt.Errorf("asking for %s, %w", step.Pod, err)
		}
		answer.Steps = append(answer.Steps, verdict)
	}
	return answer, nil
}

// filters are those of a profile, and what they look at.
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
		// So that later pods find its volumes bound.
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

// verdict asks as schedulePod and findNodesThatFitPod of pkg/scheduler/schedule_one.go do, but all nodes.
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
