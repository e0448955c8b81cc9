// Command daemon-placement reports the nodes on which the DaemonSet controller would run a DaemonSet's pod.
//
// It reads a stream of JSON questions from standard input, and writes one line of node names for each. Tests compare
// Belay's predictions with it.
package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/go-logr/logr"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/kubernetes/pkg/controller/daemon"
)

// Question is a DaemonSet and some nodes.
type Question struct {
	DaemonSet appsv1.DaemonSet `json:"daemonSet"`
	Nodes     []corev1.Node    `json:"nodes"`
}

func main() {
	if err := serve(json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)); !errors.Is(err, io.EOF) {
		fmt.Fprintln(os.Stderr, "daemon-placement:", err)
		os.Exit(1)
	}
}

func serve(in *json.Decoder, out *json.Encoder) error {
	for {
		var question Question
		if err := in.Decode(&question); err != nil {
			return err
		}
		wanted := []string{}
		for _, node := range question.Nodes {
			if should, _ := daemon.NodeShouldRunDaemonPod(logr.Discard(), &node, &question.DaemonSet); should {
				wanted = append(wanted, node.Name)
			}
		}
		if err := out.Encode(wanted); err != nil {
			return err
		}
	}
}
