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
	// Waits says that it decides nothing, since it does not know all nodes: one has no providerID, say.
	Waits bool `json:"waits"`
	// Candidates are in the order in which multi-node consolidation takes them. Karpenter leaves open how those with the
	// same savings ratio follow each other: here the lower disruption cost comes first, then the name.
	Candidates []Candidate `json:"candidates"`
	// Budgets are how many nodes of each pool may go now.
	Budgets map[string]int `json:"budgets"`
	// Command is what it does if it takes pools by name.
	Command *Command `json:"command"`
	// Commands are all that it was seen to do, or could have done had it begun with another pool.
	Commands []*Command `json:"commands"`
	// Notes are its words on nodes that it leaves alone.
	Notes map[string]string `json:"notes"`
	// Nanoseconds are what multi-node and single-node consolidation take.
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
	// NodePool is that of the replacement, and what follows is what it may be.
	NodePool string `json:"nodePool,omitempty"`
	// InstanceTypes are the cheapest first, then by name.
	InstanceTypes []string `json:"instanceTypes,omitempty"`
	Zones         []string `json:"zones,omitempty"`
	CapacityTypes []string `json:"capacityTypes,omitempty"`
	Savings       float64  `json:"savings"`
	// Moves are the nodes to which the pods of the removed ones go, or "(new)".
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
	// Pending pods and those of nodes that are on their way out are placed as well, but no part of the command.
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
