// Command device-allocator reports which devices kube-scheduler's allocator assigns to ResourceClaims, and which devices
// match CEL selectors.
//
// It reads one JSON question per line from standard input, and writes one line for each. No API server runs. Tests compare
// Belay's allocator with it.
package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/go-logr/logr"
	"k8s.io/dynamic-resource-allocation/structured"
	"k8s.io/klog/v2"
)

// Question has one of its fields set.
type Question struct {
	Cluster   *Cluster   `json:"cluster"`
	Selectors *Selectors `json:"selectors"`
}

func main() {
	klog.SetLogger(logr.Discard())
	// Omit the "stable" allocator, which is used if few feature gates are enabled. It tries pools in random Go map order.
	structured.EnableAllocators("incubating", "experimental")
	decoder, encoder := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	for {
		err := answer(decoder, encoder)
		if errors.Is(err, io.EOF) {
			return
		}
		if err != nil {
			fmt.Fprintln(os.Stderr, "device-allocator:", err)
			os.Exit(1)
		}
	}
}

func answer(decoder *json.Decoder, encoder *json.Encoder) error {
	var question Question
	if err := decoder.Decode(&question); err != nil {
		return err
	}
	if question.Selectors != nil {
		return encoder.Encode(question.Selectors.evaluate())
	}
	placements, err := question.Cluster.place()
	if err != nil {
		return err
	}
	return encoder.Encode(placements)
}
