//go:build soak

package isolation_test

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/integration/isolation/cycles"
	"github.com/gavel-tx/gavel/internal/base/subprocess"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/txn"
)

// incrementsPerFault is the distance between two faults in a long run.
const incrementsPerFault = 2000

// TestGuardedIncrementsSurviveKills: two applications lock at bank_a, read a counter at bank_b and
// write it back plus one, while coordinators and databases are killed. GAVEL_INCREMENTS sets the
// number of acknowledged increments. A quarter of them have standbys, which are slower.
func TestGuardedIncrementsSurviveKills(t *testing.T) {
	want, err := strconv.Atoi(cmp.Or(os.Getenv("GAVEL_INCREMENTS"), "2000"))
	if err != nil {
		t.Fatal(err)
	}
	run := func(t *testing.T, r *rig.Rig, faults []fault, want int) {
		if lost := runIncrements(t, r, client.ReadCommitted, faults, want); lost != 0 {
			t.Errorf("%d increments are lost", lost)
		}
	}
	t.Run("directory", func(t *testing.T) {
		r := startWithoutStandbys(t)
		run(t, r, append(listFaults(r), killBoth()), want-want/4)
	})
	t.Run("standbys", func(t *testing.T) {
		r := startWithStandbys(t)
		run(t, r, listFaults(r), want/4)
	})
}

// TestGuardedIncrementsAreLostByDefault shows that the workload needs the option.
func TestGuardedIncrementsAreLostByDefault(t *testing.T) {
	if lost := runIncrements(t, startWithoutStandbys(t), "", nil, 2000); lost == 0 {
		t.Error("no increment is lost")
	}
}

// killBoth has the next coordinator start while a database is down.
func killBoth() fault {
	return fault{"both killed", func(ctx context.Context, r *rig.Rig, i int) error {
		pickCoordinator(r, i).Kill()
		primary := r.Databases[i].Server()
		primary.Kill()
		return errors.Join(pickCoordinator(r, i).Restart(ctx), primary.Restart(ctx))
	}}
}

// ledger has what the applications have reported.
type ledger struct {
	acknowledged atomic.Int64

	mu      sync.Mutex
	reports []incrementReport
}

// runIncrements returns the number of lost increments. Each fault strikes each side at least once.
func runIncrements(t *testing.T, r *rig.Rig, level client.Level, faults []fault, want int) int {
	t.Helper()
	bankA, bankB := r.Databases[0], r.Databases[1]
	rig.Must(t, bankA.Exec(t.Context(), guardSchema))
	rig.Must(t, bankB.Exec(t.Context(), counterSchema))
	conf := applicationConfig{Level: level, Coordinators: r.GRPC(),
		DSNs: [2]string{bankA.AppURL(), bankB.AppURL()}}
	var l ledger
	stopFirst := l.startApplication(t, conf)
	conf.Number++
	stopSecond := l.startApplication(t, conf)
	struck := map[string]int{}
	strikes := min(len(faults), 1) * max(2*len(faults), want/incrementsPerFault)
	for i := range strikes {
		l.awaitIncrements(t, want/(strikes+1))
		f := faults[i%len(faults)]
		if err := f.inject(t.Context(), r, i/len(faults)%2); err != nil {
			t.Fatalf("%s: %v", f.name, err)
		}
		struck[f.name]++
	}
	l.awaitIncrements(t, max(100, want-int(l.acknowledged.Load())))
	stopFirst()
	stopSecond()
	rig.Must(t, r.AwaitNothingPrepared(t.Context()))
	rig.Must(t, r.AwaitNoProbes(t.Context()))
	outcomes := l.compareRows(t, bankB)
	lostByPair := rig.Value[[]int](t, bankB, `SELECT array_agg(
		(SELECT count(*) FROM increment WHERE counter = c.id) - value ORDER BY id) FROM counter c`)
	lost := 0
	for pair, n := range lostByPair {
		if lost += n; n < 0 {
			t.Errorf("counter %d is %d higher than the number of its rows", pair, -n)
		}
	}
	t.Logf("increments: %d lost of %d, by pair %v; %s; %s", lost, l.acknowledged.Load(), lostByPair,
		listed(outcomes), cmp.Or(listed(struck), "no faults"))
	return lost
}

// startApplication returns a function that ends the process, and waits for its last report.
func (l *ledger) startApplication(t *testing.T, conf applicationConfig) (stop func()) {
	t.Helper()
	text, err := json.Marshal(conf)
	if err != nil {
		t.Fatal(err)
	}
	var stderr bytes.Buffer
	out, in := io.Pipe()
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), applicationVariable+"="+string(text))
	cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = in, &stderr, subprocess.Group(syscall.SIGKILL)
	stdin, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	proc, err := subprocess.Start(cmd, func() { _ = in.Close() })
	if err != nil {
		t.Fatal(err)
	}
	var reading sync.WaitGroup
	reading.Go(func() { l.readReports(t, out) })
	t.Cleanup(func() {
		proc.Kill()
		if reading.Wait(); t.Failed() {
			t.Logf("application %d: %s", conf.Number, &stderr)
		}
	})
	return func() {
		_ = stdin.Close()
		testmain.Await(t, "the application ends", proc.Ended)
		if reading.Wait(); proc.Err() != nil {
			t.Errorf("application %d: %v", conf.Number, proc.Err())
		}
	}
}

func (l *ledger) readReports(t *testing.T, out io.ReadCloser) {
	defer out.Close()
	for decoder := json.NewDecoder(out); ; {
		var r incrementReport
		if err := decoder.Decode(&r); err != nil {
			if !errors.Is(err, io.EOF) {
				t.Error(err)
			}
			return
		}
		if r.Fault != "" {
			t.Errorf("increment %d: %s", r.ID, r.Fault)
		}
		l.mu.Lock()
		l.reports = append(l.reports, r)
		l.mu.Unlock()
		if r.Outcome == cycles.Committed {
			l.acknowledged.Add(1)
		}
	}
}

// awaitIncrements waits for more acknowledged increments. Each ten come within a minute.
func (l *ledger) awaitIncrements(t *testing.T, more int) {
	t.Helper()
	for want := l.acknowledged.Load() + int64(more); l.acknowledged.Load() < want; {
		next := min(want, l.acknowledged.Load()+10)
		testmain.Await(t, "increments commit", func() bool { return l.acknowledged.Load() >= next })
	}
}

// compareRows wants one row for each acknowledged increment, at most one for each that is in doubt,
// and no other. It counts the increments by how they ended.
func (l *ledger) compareRows(t *testing.T, bankB *rig.Database) map[string]int {
	t.Helper()
	rows := map[int64]int{}
	for _, id := range rig.Value[[]int64](t, bankB, `SELECT array_agg(id) FROM increment`) {
		rows[id]++
	}
	outcomes, delegated := map[string]int{}, 0
	for _, r := range l.reports {
		n, name := rows[r.ID], r.Outcome.String()
		delete(rows, r.ID)
		if n > 1 || n == 0 && r.Outcome == cycles.Committed ||
			n == 1 && r.Outcome == cycles.Aborted {
			t.Errorf("increment %d is %s, and has %d rows", r.ID, r.Outcome, n)
		}
		if r.Outcome == cycles.Committed {
			name = fmt.Sprint(name, " with ", optionName(r.How))
		}
		if outcomes[name]++; r.Plan == txn.PlanDelegate {
			delegated++
		}
	}
	if len(rows) > 0 {
		t.Errorf("%d rows belong to no reported increment", len(rows))
	}
	if delegated == 0 {
		t.Error("no increment was decided by a delegate")
	}
	return outcomes
}

func optionName(plan txn.Plan) string {
	return map[txn.Plan]string{txn.PlanClassic: "AckApplied", txn.PlanParallel: "AckDecided",
		txn.PlanDelegate: "Delegate"}[plan]
}
