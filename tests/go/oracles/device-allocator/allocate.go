package main

import (
	"context"
	"errors"
	"fmt"

	v1 "k8s.io/api/core/v1"
	resourceapi "k8s.io/api/resource/v1"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/dynamic-resource-allocation/cel"
	"k8s.io/dynamic-resource-allocation/structured"
)

// Cluster is a request to allocate devices for pods, in order.
type Cluster struct {
	Gates   map[string]bool                `json:"gates"`
	Nodes   []*v1.Node                     `json:"nodes"`
	Classes classes                        `json:"classes"`
	Rules   []resourceapi.DeviceTaintRule  `json:"rules"`
	Slices  []*resourceapi.ResourceSlice   `json:"slices"`
	Held    []resourceapi.AllocationResult `json:"held"`
	Pods    []Pod                          `json:"pods"`
	// Patience limits how often one pod's search can check for cancellation. No more pods are placed once one exceeds it.
	Patience int `json:"patience"`
}

// Pod is placed on the first of its nodes that has devices for all its ResourceClaims.
type Pod struct {
	Nodes  []int                        `json:"nodes"`
	Claims []*resourceapi.ResourceClaim `json:"claims"`
}

// Placement is the result for one pod.
type Placement struct {
	// Outcome is Allocated, Refused, Aborted (for all nodes) or GivenUp.
	Outcome     string                         `json:"outcome"`
	Node        int                            `json:"node"`
	Error       string                         `json:"error"`
	Allocations []resourceapi.AllocationResult `json:"allocations,omitempty"`
}

// Placements has one Placement per pod.
type Placements struct {
	Pods []Placement `json:"pods"`
}

type classes []*resourceapi.DeviceClass

func (c classes) List() ([]*resourceapi.DeviceClass, error) { return c, nil }

func (c classes) Get(name string) (*resourceapi.DeviceClass, error) {
	for _, class := range c {
		if class.Name == name {
			return class, nil
		}
	}
	return nil, fmt.Errorf("DeviceClass %s not found", name)
}

func (c *Cluster) place() (answer Placements, err error) {
	features := structured.Features{
		AdminAccess:             c.Gates["DRAAdminAccess"],
		PrioritizedList:         c.Gates["DRAPrioritizedList"],
		PartitionableDevices:    c.Gates["DRAPartitionableDevices"],
		DeviceTaints:            c.Gates["DRADeviceTaints"],
		DeviceBindingAndStatus:  c.Gates["DRADeviceBindingConditions"],
		ConsumableCapacity:      c.Gates["DRAConsumableCapacity"],
		FractionalCapacityRange: c.Gates["DRAFractionalCapacityRange"],
		ListTypeAttributes:      c.Gates["DRAListTypeAttributes"],
	}
	cache := celCache(cel.Features{
		EnableConsumableCapacity: features.ConsumableCapacity,
		EnableListTypeAttributes: features.ListTypeAttributes,
	})
	if c.Gates["DRADeviceTaintRules"] {
		c.taint()
	}
	state := structured.AllocatedState{
		AllocatedDevices:         sets.New[structured.DeviceID](),
		AllocatedSharedDeviceIDs: sets.New[structured.SharedDeviceID](),
		AggregatedCapacity:       structured.NewConsumedCapacityCollection(),
	}
	hold(state, features, c.Held)
	for _, pod := range c.Pods {
		// Create one allocator per pod, as kube-scheduler does, because an allocator caches the remaining counters.
		allocator, err := structured.NewAllocator(context.Background(), features, state, c.Classes, c.Slices, cache)
		if err != nil {
			return answer, err
		}
		placement := c.placeOne(allocator, pod)
		hold(state, features, placement.Allocations)
		answer.Pods = append(answer.Pods, placement)
		if placement.Outcome == "GivenUp" {
			break
		}
	}
	return answer, nil
}

// patience is a context that expires after a number of checks instead of a time, so results do not depend on load.
type patience struct {
	context.Context
	left int
}

func (p *patience) Err() error {
	if p.left--; p.left < 0 {
		return context.DeadlineExceeded
	}
	return nil
}

func (c *Cluster) placeOne(allocator structured.Allocator, pod Pod) Placement {
	ctx := &patience{Context: context.Background(), left: c.Patience}
	for _, node := range pod.Nodes {
		allocations, err := allocator.Allocate(ctx, c.Nodes[node], pod.Claims)
		switch {
		case ctx.left < 0:
			return Placement{Outcome: "GivenUp"}
		case err != nil && !errors.Is(err, structured.ErrFailedAllocationOnNode):
			return Placement{Outcome: "Aborted", Error: err.Error()}
		case len(allocations) > 0:
			return Placement{Outcome: "Allocated", Node: node, Allocations: allocations}
		}
	}
	return Placement{Outcome: "Refused"}
}

// taint applies DeviceTaintRules like kube-scheduler's ResourceSlice tracker, which cannot be used without informers.
func (c *Cluster) taint() {
	is := func(asked *string, has string) bool { return asked == nil || *asked == has }
	for _, rule := range c.Rules {
		selector := rule.Spec.DeviceSelector
		for _, slice := range c.Slices {
			if selector == nil || !is(selector.Driver, slice.Spec.Driver) || !is(selector.Pool, slice.Spec.Pool.Name) {
				continue
			}
			for i := range slice.Spec.Devices {
				if device := &slice.Spec.Devices[i]; is(selector.Device, device.Name) {
					device.Taints = append(device.Taints, rule.Spec.Taint)
				}
			}
		}
	}
}

// hold marks devices as allocated like kube-scheduler's plugin, whose function for this is not exported.
func hold(state structured.AllocatedState, features structured.Features, allocations []resourceapi.AllocationResult) {
	for _, allocation := range allocations {
		for _, result := range allocation.Devices.Results {
			id := structured.MakeDeviceID(result.Driver, result.Pool, result.Device)
			switch {
			case result.AdminAccess != nil && *result.AdminAccess:
			case result.ShareID == nil || !features.ConsumableCapacity:
				state.AllocatedDevices.Insert(id)
			default:
				state.AllocatedSharedDeviceIDs.Insert(structured.MakeSharedDeviceID(id, result.ShareID))
				if result.ConsumedCapacity != nil {
					state.AggregatedCapacity.Insert(structured.NewDeviceConsumedCapacity(id, result.ConsumedCapacity))
				}
			}
		}
	}
}
