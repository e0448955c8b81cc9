// Command scheduler-filters reports which nodes kube-scheduler rejects for a pod, and which plugin rejects each.
//
// It reads one JSON cluster per line from standard input, with pods to place in order, and writes one line for each. It
// creates kube-scheduler with the default profile, and calls its filters directly instead of running it. No API server
// runs. Tests compare Belay's placements with it.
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
		// Line length grows with the cluster size, so it is not limited.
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
