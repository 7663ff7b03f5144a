//go:build soak

package faults_test

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/gavel-tx/gavel/integration/model/locks"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/txn"
)

const total = 2 * rig.Accounts * rig.Balance

type attempt struct {
	request
	response
}

// history is what the users were answered. Its methods are safe for concurrent use.
type history struct {
	mu       sync.Mutex
	attempts []attempt
	// sums counts the reads by their results.
	sums map[int64]int
	// holders has the grant of each, and its release if one was asked for.
	holders [][]locks.Call
	// messages has the payloads that have arrived.
	messages map[string]bool
}

func newHistory() *history { return &history{sums: map[int64]int{}, messages: map[string]bool{}} }

func (h *history) addAttempt(a attempt) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.attempts = append(h.attempts, a)
}

func (h *history) addSum(sum int64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.sums[sum]++
}

func (h *history) addHolder(calls []locks.Call) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.holders = append(h.holders, calls)
}

func (h *history) addMessage(payload string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.messages[payload] = true
}

// endState is what the banks and the log hold in the end.
type endState struct {
	// debits and credits are the amounts in the ledgers, by N.
	debits, credits map[int64][]int64
	outcomes        map[string]txn.Outcome
	resources       []rig.Contents
}

// check returns the broken promises.
func (h *history) check(s endState) []string {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Concat(h.checkTransfers(s), h.checkKeys(s), h.checkMessages(s), h.checkReads(),
		h.checkLocks())
}

func (h *history) checkTransfers(s endState) (broken []string) {
	state := rig.State{Resources: s.resources}
	for _, a := range h.attempts {
		one := rig.Transfer{N: a.N, Answer: a.Answer, Error: fmt.Sprint(a.Plan, " ", a.Error),
			Rows: [][]int64{s.debits[a.N], s.credits[a.N]}, Requested: 1,
			WantAmounts: []int64{-a.Amount, a.Amount}, Outcome: s.outcomes[a.ID],
			IsCommittedInLog: s.outcomes[a.ID] == txn.OutcomeCommitted}
		one.ID, _ = txn.ParseID(a.ID) // It stays zero if there is none.
		if a.Answer == rig.Committed && !a.HasRun {
			one.Answer = rig.RolledBack // The answer is about another attempt: see checkKeys.
		}
		state.Transfers = append(state.Transfers, one)
	}
	for _, v := range state.Check() {
		broken = append(broken, fmt.Sprint(v))
	}
	return broken
}

func (h *history) checkKeys(s endState) (broken []string) {
	applied := map[string][]int64{}
	for _, a := range h.attempts {
		if a.Key != "" && len(s.debits[a.N]) > 0 {
			applied[a.Key] = append(applied[a.Key], a.N)
		}
	}
	for key, all := range applied {
		if len(all) > 1 {
			broken = append(broken, fmt.Sprintf("key %s is applied twice: transfers %v", key, all))
		}
	}
	for _, a := range h.attempts {
		if a.Answer == rig.Committed && !a.HasRun && len(applied[a.Key]) == 0 {
			broken = append(broken, fmt.Sprintf("a key is acknowledged and not applied: %+v", a))
		}
	}
	return broken
}

func (h *history) checkMessages(s endState) (broken []string) {
	others := maps.Clone(h.messages)
	for n := range s.debits {
		if !others[fmt.Sprint(n)] {
			broken = append(broken, fmt.Sprintf("the message of transfer %d has not arrived", n))
		}
		delete(others, fmt.Sprint(n))
	}
	for payload := range others {
		broken = append(broken, fmt.Sprintf("message %q has arrived without a commit", payload))
	}
	return broken
}

func (h *history) checkReads() (broken []string) {
	for sum, reads := range h.sums {
		if sum != total {
			broken = append(broken, fmt.Sprintf("%d reads saw half a transfer: the sum %d", reads,
				sum))
		}
	}
	return broken
}

// checkLocks judges overlapping parts of the history, because the work grows with the square.
func (h *history) checkLocks() []string {
	const step = 20
	slices.SortFunc(h.holders, func(a, b []locks.Call) int {
		return cmp.Compare(a[0].Ended, b[0].Ended)
	})
	for i := 0; i < len(h.holders); i += step {
		part := slices.Concat(h.holders[i:min(i+2*step, len(h.holders))]...)
		if why := locks.Judge(part, false); why != "" {
			return []string{why}
		}
	}
	return nil
}

// count returns how often each kind of work has succeeded, and how often transfers have not.
func (h *history) count() map[string]int {
	h.mu.Lock()
	defer h.mu.Unlock()
	n := map[string]int{"reads": h.sums[total], "locks": len(h.holders), "repeated keys": 0,
		"messages": len(h.messages), string(classic): 0, string(parallel): 0, string(delegate): 0,
		string(onePhase): 0}
	for _, a := range h.attempts {
		switch {
		case (a.Answer == rig.InDoubt || a.Answer == rig.Failed) && a.Refusal != "":
			n[string(a.Refusal)]++
		case a.Answer == rig.NoAnswer:
			n["no answer"]++
		case a.Answer != rig.Committed:
			n[string(a.Answer)]++
		case a.HasRun:
			n[string(a.Plan)]++
		default:
			n["repeated keys"]++
		}
	}
	return n
}

// newSoundHistory has a commit with a key, a rollback with that key, its repetition, and two
// holders of the lock.
func newSoundHistory() (*history, endState) {
	h := newHistory()
	for i, out := range []response{{Answer: rig.Committed, HasRun: true},
		{Answer: rig.RolledBack, HasRun: true}, {Answer: rig.Committed}} {
		h.addAttempt(attempt{request{N: int64(i + 1), Key: "k", Amount: 5}, out})
	}
	h.addMessage("1")
	h.addSum(total)
	h.addHolder([]locks.Call{{Session: "a", Answer: locks.Yes, Token: 2, Ended: 1, Until: 5}})
	h.addHolder([]locks.Call{{Session: "b", Answer: locks.Yes, Token: 3, Begun: 2, Ended: 6}})
	return h, endState{debits: map[int64][]int64{1: {-5}},
		credits: map[int64][]int64{1: {5}}}
}

func TestCheckNoticesPlantedFaults(t *testing.T) {
	if h, s := newSoundHistory(); h.check(s) != nil {
		t.Fatalf("without a fault: %q", h.check(s))
	}
	lose := func(_ *history, s endState) { clear(s.debits); clear(s.credits) }
	repeat := func(_ *history, s endState) {
		s.debits[2], s.credits[2] = s.debits[1], s.credits[1]
	}
	for want, plant := range map[string]func(*history, endState){
		string(rig.FalseCommit):        lose,
		"acknowledged and not applied": lose,
		string(rig.FalseRollback):      repeat,
		"key k is applied twice":       repeat,
		string(rig.HalfTransfer):       func(_ *history, s endState) { clear(s.credits) },
		"reads saw half a transfer":    func(h *history, _ endState) { h.addSum(total - 5) },
		"has not arrived":              func(h *history, _ endState) { clear(h.messages) },
		"arrived without a commit":     func(h *history, _ endState) { h.addMessage("2") },
		"token 2 is given twice":       func(h *history, _ endState) { h.holders[1][0].Token = 2 },
		"no order of these calls":      func(h *history, _ endState) { h.holders[1][0].Token = 1 },
		"two hold the lock at once":    func(h *history, _ endState) { h.holders[1][0].Ended = 4 },
	} {
		h, s := newSoundHistory()
		plant(h, s)
		if got := strings.Join(h.check(s), "\n"); !strings.Contains(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
