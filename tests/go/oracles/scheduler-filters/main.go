// Command scheduler-filters answers which nodes kube-scheduler refuses a pod, and by which of its plugins.
//
// It reads one cluster a line from standard input, as JSON, with pods to be placed one after the other, and writes one
// line for each. It is kube-scheduler itself, with its default profile, that never runs: its filters are asked directly.
// No API server runs either. Tests hold Belay's placements against it.
package main

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"os"

	"github.com/go-logr/logr"
	"k8s.io/klog/v2"
)

func main() {
	klog.SetLogger(logr.Discard())
	in := bufio.NewReader(os.Stdin)
	encoder := json.NewEncoder(os.Stdout)
	for {
		// A line may be as long as a cluster is large, so there is no limit to it.
		line, err := in.ReadBytes('\n')
		if len(line) > 0 {
			if err := answerLine(line, encoder); err != nil {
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

func answerLine(line []byte, encoder *json.Encoder) error {
	var question Question
	if err := json.Unmarshal(line, &question); err != nil {
		return fmt.Errorf("reading the question, %w", err)
	}
	answer, err := question.answer()
	if err != nil {
		return err
	}
	return encoder.Encode(answer)
}

func fail(err error) {
	fmt.Fprintln(os.Stderr, "scheduler-filters:", err)
	os.Exit(1)
}
