package main

import (
	"context"

	resourceapi "k8s.io/api/resource/v1"
	"k8s.io/dynamic-resource-allocation/cel"
)

// Selectors is a request to evaluate each expression on each device of a ResourceSlice.
type Selectors struct {
	Expressions []string                      `json:"expressions"`
	Slice       resourceapi.ResourceSliceSpec `json:"slice"`
}

// Verdicts has one string per expression, with one letter per device: t (true), f (false) or e (error). The string is
// "invalid" if the expression does not compile.
type Verdicts struct {
	Verdicts []string `json:"verdicts"`
}

func (s *Selectors) evaluate() (answer Verdicts) {
	cache := celCache(cel.Features{EnableConsumableCapacity: true, EnableListTypeAttributes: true})
	for _, expression := range s.Expressions {
		compiled := cache.GetOrCompile(expression)
		if compiled.Error != nil {
			answer.Verdicts = append(answer.Verdicts, "invalid")
			continue
		}
		var letters []byte
		for _, device := range s.Slice.Devices {
			matches, _, err := compiled.DeviceMatches(context.Background(), cel.Device{
				Driver:                   s.Slice.Driver,
				AllowMultipleAllocations: device.AllowMultipleAllocations,
				Attributes:               device.Attributes,
				Capacity:                 device.Capacity,
			})
			switch {
			case err != nil:
				letters = append(letters, 'e')
			case matches:
				letters = append(letters, 't')
			default:
				letters = append(letters, 'f')
			}
		}
		answer.Verdicts = append(answer.Verdicts, string(letters))
	}
	return answer
}

var caches = map[cel.Features]*cel.Cache{}

// celCache returns a process-wide cache that is larger than kube-scheduler's, so no expression is compiled twice.
func celCache(features cel.Features) *cel.Cache {
	if caches[features] == nil {
		caches[features] = cel.NewCache(10000, features)
	}
	return caches[features]
}
