package main

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"time"

	"sigs.k8s.io/karpenter/pkg/cloudprovider"
	"sigs.k8s.io/karpenter/pkg/operator/options"

	kwok "sigs.k8s.io/karpenter/kwok/cloudprovider"
	kwokoptions "sigs.k8s.io/karpenter/kwok/options"
)

// Question is a cluster at one moment, and Karpenter's settings.
type Question struct {
	// Objects are API objects, with apiVersion and kind.
	Objects []json.RawMessage `json:"objects"`
	// InstanceTypes has the format of the kwok provider's file.
	InstanceTypes json.RawMessage `json:"instanceTypes"`
	Now           time.Time       `json:"now"`
	// Preferences is Respect or Ignore.
	Preferences string `json:"preferences"`
	SpotToSpot  bool   `json:"spotToSpot"`
	// Tries is how many times to decide, to collect nondeterministic outcomes. The default is 1.
	Tries int `json:"tries"`
	// Repeat is how many decisions to time. If it is set, Tries is ignored.
	Repeat int `json:"repeat"`
}

// settings returns Karpenter's default options, with the question's overrides.
func (q Question) settings() (context.Context, error) {
	settings := &options.Options{}
	flags := &options.FlagSet{FlagSet: flag.NewFlagSet("karpenter", flag.ContinueOnError)}
	settings.AddFlags(flags)
	preferences := q.Preferences
	if preferences == "" {
		preferences = string(options.PreferencePolicyRespect)
	}
	err := settings.Parse(flags, "--preference-policy", preferences,
		"--feature-gates", fmt.Sprintf("%s=%t", options.SpotToSpotConsolidationFeatureGate.Name, q.SpotToSpot))
	return settings.ToContext(context.Background()), err
}

// instanceTypes parses the instance types with the kwok provider. The provider marks every offering as available
// (setDefaultOptions in kwok/cloudprovider/helpers.go), so the file's availability is restored afterwards.
func (q Question) instanceTypes(ctx context.Context) ([]*cloudprovider.InstanceType, error) {
	file, err := os.CreateTemp("", "instance-types-*.json")
	if err != nil {
		return nil, err
	}
	defer os.Remove(file.Name())
	if _, err := file.Write(q.InstanceTypes); err != nil {
		return nil, err
	}
	if err := file.Close(); err != nil {
		return nil, err
	}
	types, err := kwok.ConstructInstanceTypes(kwokoptions.ToContext(ctx, &kwokoptions.Options{InstanceTypesFilePath: file.Name()}))
	if err != nil {
		return nil, err
	}
	var written []struct {
		Offerings []struct{ Available *bool }
	}
	if err := json.Unmarshal(q.InstanceTypes, &written); err != nil {
		return nil, err
	}
	for i, one := range written {
		for j, offering := range one.Offerings {
			if offering.Available != nil {
				types[i].Offerings[j].Available = *offering.Available
			}
		}
	}
	return types, nil
}
