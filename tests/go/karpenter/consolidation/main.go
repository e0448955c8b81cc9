// Command consolidation reports which nodes Karpenter would consolidate.
//
// It reads one JSON cluster per line from standard input, and writes one line for each: the decision of Karpenter's
// disruption code, and the alternatives if that decision is nondeterministic. Tests compare Belay's plans with it.
// No API server runs. The code reads from a cache that contains the question's objects.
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
		// Line length grows with the cluster size, so it is not limited.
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
