// Command peer-webhook is a typical Go webhook, which `cargo xtask bench load` compares with Belay's. It uses
// controller-runtime's server and decoder, and adds the node affinity that Belay adds to a replacement pod.
//
// It builds the patch directly. A kubebuilder-style defaulter would re-encode the pod and diff it with the original.
//
// Usage: peer-webhook CERTIFICATES PORT. It exits when its standard input closes.
package main

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"strconv"

	"github.com/go-logr/logr"
	"gomodules.xyz/jsonpatch/v2"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"sigs.k8s.io/controller-runtime/pkg/log"
	"sigs.k8s.io/controller-runtime/pkg/webhook"
	"sigs.k8s.io/controller-runtime/pkg/webhook/admission"
)

func main() {
	if err := serve(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "error:", err)
		os.Exit(1)
	}
}

func serve(args []string) error {
	if len(args) != 2 {
		return fmt.Errorf("expected a directory with tls.crt and tls.key, and a port; got %q", args)
	}
	port, err := strconv.Atoi(args[1])
	if err != nil {
		return err
	}
	log.SetLogger(logr.Discard())
	scheme := runtime.NewScheme()
	if err := corev1.AddToScheme(scheme); err != nil {
		return err
	}
	server := webhook.NewServer(webhook.Options{Host: "127.0.0.1", Port: port, CertDir: args[0]})
	server.Register("/mutate/pods", &admission.Webhook{Handler: avoidNode{admission.NewDecoder(scheme)}})
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		stop()
	}()
	return server.Start(ctx)
}

type avoidNode struct{ decoder admission.Decoder }

func (handler avoidNode) Handle(_ context.Context, request admission.Request) admission.Response {
	var pod corev1.Pod
	if err := handler.decoder.Decode(request, &pod); err != nil {
		return admission.Errored(http.StatusBadRequest, err)
	}
	if pod.Spec.Affinity != nil || pod.Spec.NodeName != "" {
		return admission.Allowed("")
	}
	away := corev1.NodeSelectorRequirement{
		Key: corev1.LabelHostname, Operator: corev1.NodeSelectorOpNotIn, Values: []string{"node-1"},
	}
	term := corev1.PreferredSchedulingTerm{
		Weight: 1, Preference: corev1.NodeSelectorTerm{MatchExpressions: []corev1.NodeSelectorRequirement{away}},
	}
	affinity := corev1.Affinity{NodeAffinity: &corev1.NodeAffinity{
		PreferredDuringSchedulingIgnoredDuringExecution: []corev1.PreferredSchedulingTerm{term},
	}}
	return admission.Patched("", jsonpatch.NewOperation("add", "/spec/affinity", affinity))
}
