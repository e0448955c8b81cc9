package main

import (
	"context"
	"slices"
	"time"
)

// measure returns the median decision time of both methods, excluding setup. Each method runs regardless of the other's
// result.
func (k *karpenter) measure(ctx context.Context, repeat int) (*Answer, error) {
	defer k.tick()()
	answer := &Answer{Notes: k.notes, Nanoseconds: map[string]int64{}}
	for _, one := range []struct {
		name string
		make func() method
	}{{"multi", k.multi}, {"single", func() method { return k.single("") }}} {
		var took []int64
		for range repeat {
			done, err := k.run(ctx, one.make())
			if err != nil {
				return nil, err
			}
			took = append(took, done.took.Nanoseconds())
			answer.Candidates, answer.Budgets = candidates(done.candidates), done.budgets
			if answer.Command == nil && done.command != nil {
				answer.Command = describe(one.name, done.command)
			}
		}
		slices.Sort(took)
		answer.Nanoseconds[one.name] = took[len(took)/2]
	}
	answer.Commands = []*Command{answer.Command}
	return answer, nil
}

// tick advances the fake clock until the returned function is called. Single-node consolidation uses that clock for its
// three-minute timeout (singlenodeconsolidation.go).
func (k *karpenter) tick() func() {
	const step = 100 * time.Millisecond
	ticker, done := time.NewTicker(step), make(chan struct{})
	go func() {
		for {
			select {
			case <-ticker.C:
				k.clock.Step(step)
			case <-done:
				return
			}
		}
	}()
	return func() {
		ticker.Stop()
		close(done)
	}
}
