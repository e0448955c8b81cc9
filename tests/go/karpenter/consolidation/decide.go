package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"sigs.k8s.io/karpenter/pkg/controllers/disruption"
	"sigs.k8s.io/karpenter/pkg/controllers/provisioning"
)

// accept is a validator that accepts every command. Nothing changes between a decision and its validation here, and the
// real validator waits 15 seconds.
type accept struct{}

func (accept) Validate(_ context.Context, command disruption.Command, _ time.Duration) (disruption.Command, error) {
	return command, nil
}

// method is one of Karpenter's consolidation methods.
type method interface {
	disruption.Method
	disruption.NodePoolTotalsSetter
}

func (k *karpenter) multi() method {
	made := disruption.MakeConsolidation(k.clock, k.cluster, k.store, k.provisioner, k.provider, k.notes, k.queue)
	return disruption.NewMultiNodeConsolidation(made, disruption.WithValidator(accept{}))
}

// single returns single-node consolidation that starts with the given NodePool. Karpenter interleaves NodePools in Go map
// order, so any can be first, except that it prefers those it did not reach last time (shuffleCandidates in
// singlenodeconsolidation.go).
func (k *karpenter) single(first string) method {
	made := disruption.MakeConsolidation(k.clock, k.cluster, k.store, k.provisioner, k.provider, k.notes, k.queue)
	consolidation := disruption.NewSingleNodeConsolidation(made, disruption.WithValidator(accept{}))
	consolidation.PreviouslyUnseenNodePools.Insert(first)
	return consolidation
}

// run is the result of one method.
type run struct {
	// candidates are in Karpenter's order.
	candidates []*disruption.Candidate
	budgets    map[string]int
	command    *disruption.Command
	took       time.Duration
}

// run calls a method in the same way as disrupt in pkg/controllers/disruption/controller.go.
func (k *karpenter) run(ctx context.Context, m method) (run, error) {
	candidates, totals, err := disruption.GetCandidatesWithTotals(
		ctx, k.cluster, k.store, k.notes, k.clock, k.provider, m.ShouldDisrupt, m.Class(), k.queue, k.costs)
	if err != nil {
		return run{}, err
	}
	m.SetNodePoolTotals(totals)
	budgets, err := disruption.BuildDisruptionBudgetMapping(ctx, k.cluster, k.clock, k.store, k.provider, k.notes, m.Reason())
	if err != nil {
		return run{}, err
	}
	// Karpenter takes candidates from a Go map and sorts them by savings ratio only, with an unstable sort. That sort does
	// not reorder sorted input, so the tie-breaks below are preserved.
	slices.SortFunc(candidates, func(a, b *disruption.Candidate) int {
		return cmp.Or(
			cmp.Compare(b.SavingsRatio(), a.SavingsRatio()),
			cmp.Compare(a.RescheduleDisruptionCost, b.RescheduleDisruptionCost),
			strings.Compare(a.Name(), b.Name()))
	})
	result := run{candidates: candidates, budgets: maps.Clone(budgets)}
	if len(candidates) == 0 {
		return result, nil
	}
	started := time.Now()
	commands, err := m.ComputeCommands(ctx, budgets, candidates...)
	result.took = time.Since(started)
	if errors.Is(err, provisioning.ErrNodePoolsNotFound) {
		// No NodePool is ready. Karpenter logs this and retries.
		return result, nil
	}
	if err != nil {
		return run{}, err
	}
	if len(commands) > 0 && commands[0].Decision() != disruption.NoOpDecision {
		result.command = &commands[0]
	}
	return result, nil
}

// decisions returns every decision that Karpenter could make in one attempt, ordered by the name of the NodePool that it
// would start with. A nil command means that it would do nothing.
func (k *karpenter) decisions(ctx context.Context) (run, []*Command, error) {
	several, err := k.run(ctx, k.multi())
	if err != nil {
		return run{}, nil, err
	}
	if several.command != nil {
		return several, []*Command{describe("multi", several.command)}, nil
	}
	pools := map[string]bool{}
	for _, candidate := range several.candidates {
		pools[candidate.NodePool.Name] = true
	}
	// If the starting NodePool has no command, the result is nondeterministic. Use it only if no NodePool has a command.
	var found, others []*Command
	for _, pool := range slices.Sorted(maps.Keys(pools)) {
		one, err := k.run(ctx, k.single(pool))
		if err != nil {
			return run{}, nil, err
		}
		if one.command == nil {
			others = append(others, nil)
		} else if one.command.Candidates[0].NodePool.Name == pool {
			found = append(found, describe("single", one.command))
		} else {
			others = append(others, describe("single", one.command))
		}
	}
	if len(found) == 0 {
		found = append(others, nil)[:1]
	}
	return several, found, nil
}

// answer runs the decision as many times as the question requests.
func (q Question) answer(store *store) (*Answer, error) {
	ctx, err := q.settings()
	if err != nil {
		return nil, err
	}
	k, err := q.karpenter(ctx, store)
	if err != nil {
		return nil, err
	}
	if !k.cluster.Synced(ctx) {
		return &Answer{Waits: true, Candidates: []Candidate{}, Budgets: map[string]int{}, Commands: []*Command{nil}, Notes: k.notes}, nil
	}
	if q.Repeat > 0 {
		return k.measure(ctx, q.Repeat)
	}
	answer := &Answer{Notes: k.notes}
	seen := map[string]bool{}
	for try := range max(q.Tries, 1) {
		several, commands, err := k.decisions(ctx)
		if err != nil {
			return nil, err
		}
		if try == 0 {
			answer.Candidates, answer.Budgets, answer.Command = candidates(several.candidates), several.budgets, commands[0]
		}
		for _, command := range commands {
			text, err := json.Marshal(command)
			if err != nil {
				return nil, err
			}
			if !seen[string(text)] {
				seen[string(text)] = true
				answer.Commands = append(answer.Commands, command)
			}
		}
	}
	return answer, nil
}
