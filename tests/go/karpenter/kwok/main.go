// Command kwok runs Karpenter with its kwok provider, which creates Node objects instead of machines.
//
// Karpenter's own kwok binary serves metrics and health checks on all interfaces. This one is built from the same
// packages, and listens only on LISTEN_ADDRESS. `kwok crds` prints the CRDs of this Karpenter version.
package main

import (
	"fmt"
	"net"
	"os"
	"strings"

	"k8s.io/client-go/rest"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/manager"

	kwokapis "sigs.k8s.io/karpenter/kwok/apis"
	kwok "sigs.k8s.io/karpenter/kwok/cloudprovider"
	"sigs.k8s.io/karpenter/pkg/apis"
	"sigs.k8s.io/karpenter/pkg/cloudprovider/overlay"
	"sigs.k8s.io/karpenter/pkg/controllers"
	"sigs.k8s.io/karpenter/pkg/controllers/node/health"
	"sigs.k8s.io/karpenter/pkg/controllers/state"
	"sigs.k8s.io/karpenter/pkg/operator"
)

func main() {
	if len(os.Args) == 2 && os.Args[1] == "crds" {
		definitions := [][]byte{
			apis.NodePoolCRD, apis.NodeClaimCRD, apis.NodeOverlayCRD, apis.CapacityBufferCRD, kwokapis.KWOKNodeClassCRD,
		}
		for _, definition := range definitions {
			fmt.Printf("---\n%s\n", definition)
		}
		return
	}
	address := net.ParseIP(os.Getenv("LISTEN_ADDRESS"))
	if address == nil {
		fail(fmt.Errorf("LISTEN_ADDRESS %q is not an IP address", os.Getenv("LISTEN_ADDRESS")))
	}
	// The operator creates the manager internally, and has no option for the listen address.
	ctrl.NewManager = func(config *rest.Config, options manager.Options) (manager.Manager, error) {
		options.Metrics.BindAddress = on(address, options.Metrics.BindAddress)
		options.HealthProbeBindAddress = on(address, options.HealthProbeBindAddress)
		return manager.New(config, options)
	}
	ctx, op := operator.NewOperator()
	types, err := kwok.ConstructInstanceTypes(ctx)
	fail(err)
	plain := kwok.NewCloudProvider(ctx, op.GetClient(), types)
	decorated := overlay.Decorate(plain, op.GetClient(), op.InstanceTypeStore)
	repairs, err := health.NewRepairPolicyMatcher(ctx, decorated)
	fail(err)
	cluster := state.NewCluster(op.Clock, op.GetClient(), decorated, state.WithRepairPolicyMatcher(repairs))
	all := controllers.NewControllers(ctx, op.Manager, op.Clock, op.GetClient(), op.EventRecorder, decorated, plain,
		cluster, op.InstanceTypeStore, op.PredictionStore)
	op.WithControllers(ctx, all...).Start(ctx)
}

// on restricts a ":port" bind address to one IP address.
func on(address net.IP, everywhere string) string {
	return net.JoinHostPort(address.String(), strings.TrimPrefix(everywhere, ":"))
}

func fail(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}
