// Command autoscaler reports the utilization that Cluster Autoscaler computes for each node, and its next scale-up.
//
// It reads a stream of JSON questions from standard input, and writes one line of JSON for each. Tests compare Belay's
// predictions with it. It calls the autoscaler's packages for templates, bin packing and expanders, but not its main
// loop.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/go-logr/logr"
	corev1 "k8s.io/api/core/v1"
	resourcev1 "k8s.io/api/resource/v1"
	"k8s.io/klog/v2"
	cloud "sigs.k8s.io/cluster-autoscaler/pkg/cloudprovider/test"
	"sigs.k8s.io/cluster-autoscaler/pkg/estimator"
	"sigs.k8s.io/cluster-autoscaler/pkg/expander"
	"sigs.k8s.io/cluster-autoscaler/pkg/expander/leastnodes"
	"sigs.k8s.io/cluster-autoscaler/pkg/expander/mostpods"
	"sigs.k8s.io/cluster-autoscaler/pkg/expander/waste"
	"sigs.k8s.io/cluster-autoscaler/pkg/simulator"
	"sigs.k8s.io/cluster-autoscaler/pkg/simulator/clustersnapshot"
	"sigs.k8s.io/cluster-autoscaler/pkg/simulator/clustersnapshot/testsnapshot"
	dra "sigs.k8s.io/cluster-autoscaler/pkg/simulator/dynamicresources/snapshot"
	"sigs.k8s.io/cluster-autoscaler/pkg/simulator/framework"
	"sigs.k8s.io/cluster-autoscaler/pkg/simulator/utilization"
	"sigs.k8s.io/cluster-autoscaler/pkg/utils/taints"
)

const maxGroupSize = 1000

var expanders = map[string]expander.Filter{
	"least-nodes": leastnodes.NewFilter(),
	"least-waste": waste.NewFilter(),
	"most-pods":   mostpods.NewFilter(),
}

// Question is a cluster in which each node is the only node of its group.
type Question struct {
	Nodes   []*corev1.Node              `json:"nodes"`
	Pods    []*corev1.Pod               `json:"pods"`
	Classes []*resourcev1.DeviceClass   `json:"classes"`
	Slices  []*resourcev1.ResourceSlice `json:"slices"`
	Claims  []*resourcev1.ResourceClaim `json:"claims"`
	// Pending has the pending pods of each workload.
	Pending   [][]*corev1.Pod `json:"pending"`
	Expanders []string        `json:"expanders"`
}

// Answer is keyed by the names of the nodes.
type Answer struct {
	Utilization map[string]float64 `json:"utilization"`
	// Best has the options that the expanders leave. The autoscaler chooses one of them at random.
	Best map[string]Option `json:"best"`
}

// Option is the number of new nodes in one group, and the pods that they would run.
type Option struct {
	Nodes int      `json:"nodes"`
	Pods  []string `json:"pods"`
}

func main() {
	klog.SetLogger(logr.Discard())
	if err := serve(json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)); !errors.Is(err, io.EOF) {
		fmt.Fprintln(os.Stderr, "autoscaler:", err)
		os.Exit(1)
	}
}

func serve(in *json.Decoder, out *json.Encoder) error {
	snapshot, _, err := testsnapshot.NewTestSnapshotAndHandle()
	if err != nil {
		return err
	}
	for {
		var question Question
		if err := in.Decode(&question); err != nil {
			return err
		}
		answer, err := question.answer(context.Background(), snapshot)
		if err != nil {
			return err
		}
		if err := out.Encode(answer); err != nil {
			return err
		}
	}
}

func (q *Question) devices() *dra.Snapshot {
	claims := map[dra.ResourceClaimId]*resourcev1.ResourceClaim{}
	for _, claim := range q.Claims {
		claims[dra.GetClaimId(claim)] = claim
	}
	slices := map[string][]*resourcev1.ResourceSlice{}
	for _, slice := range q.Slices {
		slices[*slice.Spec.NodeName] = append(slices[*slice.Spec.NodeName], slice)
	}
	classes := map[string]*resourcev1.DeviceClass{}
	for _, class := range q.Classes {
		classes[class.Name] = class
	}
	return dra.NewSnapshot(claims, slices, nil, classes)
}

func (q *Question) answer(ctx context.Context, snapshot clustersnapshot.ClusterSnapshot) (*Answer, error) {
	if err := snapshot.SetClusterState(ctx, q.Nodes, q.Pods, q.devices(), nil); err != nil {
		return nil, err
	}
	answer := &Answer{Utilization: map[string]float64{}, Best: map[string]Option{}}
	templates := map[string]*framework.NodeInfo{}
	var options []expander.Option
	for _, node := range q.Nodes {
		info, err := snapshot.GetNodeInfo(node.Name)
		if err != nil {
			return nil, err
		}
		used, err := utilization.Calculate(ctx, info, false, false, true, nil, time.Time{})
		if err != nil {
			return nil, err
		}
		answer.Utilization[node.Name] = used.Utilization
		template, templateErr := simulator.SanitizedTemplateNodeInfoFromNodeInfo(
			ctx, info, node.Name, nil, false, taints.TaintConfig{})
		if templateErr != nil {
			return nil, templateErr
		}
		templates[node.Name] = template
		if option := q.estimate(ctx, snapshot, node.Name, template); option.NodeCount > 0 {
			options = append(options, option)
		}
	}
	for _, name := range q.Expanders {
		options = expanders[name].BestOptions(ctx, options, templates)
	}
	for _, option := range options {
		best := Option{Nodes: option.NodeCount}
		for _, pod := range option.Pods {
			best.Pods = append(best.Pods, pod.Name)
		}
		answer.Best[option.NodeGroup.Id()] = best
	}
	return answer, nil
}

func (q *Question) estimate(
	ctx context.Context, snapshot clustersnapshot.ClusterSnapshot, name string, template *framework.NodeInfo,
) expander.Option {
	group := cloud.NewTestNodeGroup(name, maxGroupSize, 0, 1, true, false, "", nil, nil)
	packer := estimator.NewBinpackingNodeEstimator(snapshot, estimator.NewThresholdBasedEstimationLimiter(nil),
		estimator.NewDecreasingPodOrderer(), estimator.NewEstimationContext(0, nil, len(q.Nodes)), nil, false)
	// Like the orchestrator, omit the workloads whose pods do not fit on an empty node.
	var workloads []estimator.PodEquivalenceGroup
	for _, pods := range q.Pending {
		if count, _ := packer.Estimate(ctx, []estimator.PodEquivalenceGroup{{Pods: pods[:1]}}, template, group); count > 0 {
			workloads = append(workloads, estimator.PodEquivalenceGroup{Pods: pods})
		}
	}
	count, pods := packer.Estimate(ctx, workloads, template, group)
	return expander.Option{NodeGroup: group, NodeCount: count, Pods: pods}
}
