package main

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	v1 "sigs.k8s.io/karpenter/pkg/apis/v1"
	"sigs.k8s.io/karpenter/pkg/cloudprovider"
	"sigs.k8s.io/karpenter/pkg/controllers/disruption"
	"sigs.k8s.io/karpenter/pkg/controllers/provisioning/scheduling"
)

// Answer is what Karpenter decides.
type Answer struct {
	// Waits is true if Karpenter decides nothing because its state is not synced, for example if a node has no providerID.
	Waits bool `json:"waits"`
	// Candidates are in multi-node consolidation's order. Karpenter does not define the order for equal savings ratios,
	// so ties are broken by the lower disruption cost, then by name.
	Candidates []Candidate `json:"candidates"`
	// Budgets is the number of nodes that each NodePool currently allows to be removed.
	Budgets map[string]int `json:"budgets"`
	// Command is the decision if NodePools are tried in name order.
	Command *Command `json:"command"`
	// Commands are all observed decisions, including those that result from starting with another NodePool.
	Commands []*Command `json:"commands"`
	// Notes are Karpenter's Event messages for the nodes that it does not disrupt.
	Notes map[string]string `json:"notes"`
	// Nanoseconds are the durations of multi-node and single-node consolidation.
	Nanoseconds map[string]int64 `json:"nanoseconds,omitempty"`
}

// Candidate is a node that Karpenter would consider.
type Candidate struct {
	Name           string  `json:"name"`
	NodePool       string  `json:"nodePool"`
	SavingsRatio   float64 `json:"savingsRatio"`
	DisruptionCost float64 `json:"disruptionCost"`
	Price          float64 `json:"price"`
}

// Command is a decision.
type Command struct {
	// Method is multi or single.
	Method string `json:"method"`
	// Decision is delete or replace.
	Decision disruption.Decision `json:"decision"`
	// Nodes are sorted by name.
	Nodes []string `json:"nodes"`
	// NodePool is the replacement node's NodePool. The next three fields are that node's options.
	NodePool string `json:"nodePool,omitempty"`
	// InstanceTypes are sorted by price, then by name.
	InstanceTypes []string `json:"instanceTypes,omitempty"`
	Zones         []string `json:"zones,omitempty"`
	CapacityTypes []string `json:"capacityTypes,omitempty"`
	Savings       float64  `json:"savings"`
	// Moves maps each pod of the removed nodes to its destination node, or to "(new)".
	Moves map[string]string `json:"moves"`
}

func candidates(found []*disruption.Candidate) []Candidate {
	named := []Candidate{}
	for _, c := range found {
		named = append(named, Candidate{c.Name(), c.NodePool.Name, c.SavingsRatio(), c.RescheduleDisruptionCost, c.Price})
	}
	return named
}

func describe(method string, command *disruption.Command) *Command {
	nodes := command.SourceNodeNames()
	slices.Sort(nodes)
	described := &Command{
		Method:   method,
		Decision: command.Decision(),
		Nodes:    nodes,
		Savings:  command.EstimatedSavings(),
		Moves:    map[string]string{},
	}
	// Karpenter also places pending pods and pods of deleting nodes, but they are not part of the command.
	move := func(pods []*corev1.Pod, to string) {
		for _, pod := range pods {
			if _, ours := slices.BinarySearch(nodes, pod.Spec.NodeName); ours {
				described.Moves[pod.Namespace+"/"+pod.Name] = to
			}
		}
	}
	for _, node := range command.Results.ExistingNodes {
		move(node.Pods, node.Name())
	}
	for _, claim := range command.Results.NewNodeClaims {
		move(claim.Pods, "(new)")
	}
	if len(command.Replacements) > 0 {
		described.replacement(command.Replacements[0].NodeClaim)
	}
	return described
}

func (c *Command) replacement(claim *scheduling.NodeClaim) {
	c.NodePool = claim.NodePoolName
	types := slices.Clone(claim.InstanceTypeOptions)
	offered := func(t *cloudprovider.InstanceType) cloudprovider.Offerings {
		return t.Offerings.Launchable().Compatible(claim.Requirements)
	}
	price := func(t *cloudprovider.InstanceType) float64 {
		if offerings := offered(t); len(offerings) > 0 {
			return offerings.Cheapest().Price
		}
		return math.MaxFloat64
	}
	slices.SortFunc(types, func(a, b *cloudprovider.InstanceType) int {
		return cmp.Or(cmp.Compare(price(a), price(b)), strings.Compare(a.Name, b.Name))
	})
	zones, capacities := map[string]bool{}, map[string]bool{}
	for _, t := range types {
		c.InstanceTypes = append(c.InstanceTypes, t.Name)
		for _, offering := range offered(t) {
			zones[offering.Requirements.Get(corev1.LabelTopologyZone).Any()] = true
			capacities[offering.Requirements.Get(v1.CapacityTypeLabelKey).Any()] = true
		}
	}
	c.Zones, c.CapacityTypes = slices.Sorted(maps.Keys(zones)), slices.Sorted(maps.Keys(capacities))
}
