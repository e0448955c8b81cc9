// Command consolidation answers which nodes Karpenter itself would consolidate.
//
// It reads one cluster a line from standard input, as JSON, and writes one line for each: what Karpenter's own disruption
// code decides on that cluster, and what it could have decided as well where it leaves that to chance. Tests hold Belay's
// plans against it. No API server runs: the code reads from a cache that holds the question's objects.
package main

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"os"

	"github.com/go-logr/logr"
	"k8s.io/klog/v2"
	"sigs.k8s.io/controller-runtime/pkg/log"
)

func main() {
	log.SetLogger(logr.Discard())
	klog.SetLogger(logr.Discard())
	store, err := newStore()
	if err != nil {
		fail(err)
	}
	in := bufio.NewReader(os.Stdin)
	encoder := json.NewEncoder(os.Stdout)
	for {
		// A line may be as long as a cluster is large, so there is no limit to it.
		line, err := in.ReadBytes('\n')
		if len(line) > 0 {
			if err := answerLine(store, line, encoder); err != nil {
				fail(err)
			}
		}
		if err == io.EOF {
			return
		}
		if err != nil {
			fail(err)
		}
	}
}

func answerLine(store *store, line []byte, encoder *json.Encoder) error {
	var question Question
	if err := json.Unmarshal(line, &question); err != nil {
		return fmt.Errorf("reading the question, %w", err)
	}
	answer, err := question.answer(store)
	if err != nil {
		return err
	}
	return encoder.Encode(answer)
}

func fail(err error) {
	fmt.Fprintln(os.Stderr, "consolidation:", err)
	os.Exit(1)
}
