package witness_test

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/witness"
	"github.com/gavel-tx/gavel/txn"
)

const logServer = 7

// database is a witness whose timing a test controls. Package participant/postgres tests the real
// one, and the command gavel init witness both together.
type database struct {
	participant.Resource
	system uint64
	// row may be that of another resource too.
	*row
	delay time.Duration
	err   error
}

type row struct {
	mu     sync.Mutex
	seen   txn.Fence
	writes int
}

func at(epoch txn.Epoch, lsn uint64) txn.Fence { return txn.Fence{Log: 1, Epoch: epoch, LSN: lsn} }

func newDatabase(system uint64, seen txn.Fence) *database {
	return &database{system: system, row: &row{seen: seen}}
}

func (d *database) with(delay time.Duration, err error) *database {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.delay, d.err = delay, err
	return d
}

func (d *database) answer(ctx context.Context, f txn.Fence) (participant.Witnessed, error) {
	d.mu.Lock()
	delay, err := d.delay, d.err
	d.mu.Unlock()
	select {
	case <-time.After(delay):
	case <-ctx.Done():
		err = ctx.Err()
	}
	if err != nil {
		return participant.Witnessed{}, err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if f.Epoch > 0 && f.Epoch >= d.seen.Epoch && f.LSN >= d.seen.LSN {
		d.seen = f
		d.writes++
	}
	return participant.Witnessed{Fence: d.seen, HasLogs: d.seen.Epoch > 0,
		Identity: txn.Identity{System: d.system, Database: 1}}, nil
}

func (d *database) ReadWitness(ctx context.Context, _ txn.LogID) (participant.Witnessed, error) {
	return d.answer(ctx, txn.Fence{})
}

func (d *database) RaiseWitness(ctx context.Context, f txn.Fence) (participant.Witnessed, error) {
	return d.answer(ctx, f)
}

func newGroup(t *testing.T, cfg witness.Config, databases ...*database) *witness.Group {
	cfg.Logger, cfg.LogServer = slog.New(slog.DiscardHandler), func() uint64 { return logServer }
	// A sidecar is no participant.Witness.
	cfg.Resources = map[string]participant.Resource{"sidecar": struct{ participant.Resource }{}}
	for i, d := range databases {
		cfg.Resources[string(rune('a'+i))] = d
	}
	g := witness.NewGroup(cfg)
	t.Cleanup(func() { _ = g.Close() })
	return g
}

var errDown = errors.New("connection refused")

// newKind returns a resource by how it relates to a log that ends in epoch 2 at position 100.
func newKind(kind string) *database {
	return map[string]*database{
		"agrees":    newDatabase(1, at(2, 100)),
		"further":   newDatabase(2, at(2, 101)),
		"newer":     newDatabase(2, at(3, 100)),
		"own":       newDatabase(logServer, at(2, 100)),
		"ownAhead":  newDatabase(logServer, at(2, 101)),
		"slow":      newDatabase(3, at(2, 100)).with(3*time.Second, nil),
		"hangs":     newDatabase(4, at(2, 100)).with(time.Hour, nil),
		"down":      newDatabase(5, at(2, 100)).with(0, errDown),
		"notSetUp":  newDatabase(6, at(0, 0)).with(0, errors.ErrUnsupported),
		"lateAhead": newDatabase(8, at(2, 101)).with(time.Second/4, nil),
	}[kind]
}

func TestGroupAnswersByItsTable(t *testing.T) {
	none, silent, behind := witness.ErrNoWitness, witness.ErrNoAnswer, participant.ErrRegression
	for resources, want := range map[string][2]error{
		"agrees notSetUp":  {nil, nil},
		"agrees further":   {behind, behind},
		"agrees lateAhead": {behind, behind},
		"hangs newer":      {participant.ErrFenced, participant.ErrFenced},
		"agrees ownAhead":  {behind, behind},
		"agrees down":      {nil, silent},
		"agrees hangs":     {nil, silent},
		"own slow":         {nil, nil},
		"notSetUp down":    {silent, silent},
		"own hangs":        {silent, silent},
		"own notSetUp":     {none, none},
		"":                 {none, none},
		"file notSetUp":    {nil, nil},
		"file hangs":       {nil, silent},
		"optional own":     {nil, nil},
		"optional down":    {nil, silent},
		"optional further": {behind, behind},
	} {
		t.Run(resources, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { checkAnswers(t, resources, want) })
		})
	}
}

// checkAnswers wants the first error of Check and Hello, and the second one of AskAll.
func checkAnswers(t *testing.T, resources string, want [2]error) {
	var cfg witness.Config
	var databases []*database
	for kind := range strings.FieldsSeq(resources) {
		switch kind {
		case "file":
			cfg.File = witness.In(t.TempDir())
		case "optional":
			cfg.IsOptional = true
		default:
			databases = append(databases, newKind(kind))
		}
	}
	ask := func() *witness.Group { return newGroup(t, cfg, databases...) }
	if err := ask().AskAll(t.Context(), at(2, 100)); !errors.Is(err, want[1]) {
		t.Errorf("AskAll with %q: %v, want %v", resources, err, want[1])
	}
	if err := ask().Check(t.Context(), at(2, 100)); !errors.Is(err, want[0]) {
		t.Errorf("Check with %q: %v, want %v", resources, err, want[0])
	}
	for _, d := range databases {
		if d.writes > 0 {
			t.Errorf("with %q, a process that does not own the log has written", resources)
		}
	}
	if err := ask().Hello(t.Context(), at(2, 100)); !errors.Is(err, want[0]) {
		t.Errorf("Hello with %q: %v, want %v", resources, err, want[0])
	}
}

func mustGreet(t *testing.T, g *witness.Group, f txn.Fence) {
	t.Helper()
	if err := g.Hello(t.Context(), f); err != nil {
		t.Fatalf("a sound log is refused at %+v: %v", f, err)
	}
}

func TestHangingResourceDelaysATakeoverOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, witness.Config{}, newDatabase(1, at(1, 10)),
			newDatabase(2, at(1, 10)).with(time.Hour, nil))
		begin := time.Now()
		if err := g.Check(t.Context(), at(1, 10)); err != nil {
			t.Fatal(err)
		}
		mustGreet(t, g, at(2, 10))
		if took := time.Since(begin); took != time.Second/2 {
			t.Errorf("the takeover has waited for %v", took)
		}
	})
}

// TestLateWitnessJudgesTheBeginningOfTheEpoch: the only witness that has seen the lost records is
// down at the takeover, and is slow afterwards. The log has outgrown the lost one by then.
func TestLateWitnessJudgesTheBeginningOfTheEpoch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		late := newDatabase(2, at(1, 500)).with(0, errDown)
		g := newGroup(t, witness.Config{}, newDatabase(1, at(1, 100)), late)
		mustGreet(t, g, at(2, 100))
		late.with(time.Second, nil)
		mustGreet(t, g, at(2, 900))
		time.Sleep(3 * time.Second)
		if err := g.Hello(t.Context(), at(2, 950)); !errors.Is(err, participant.ErrSetBack) {
			t.Errorf("the log that was set back goes on: %v", err)
		}
	})
}

// TestLateWitnessKnowsALostEpochOfTheSameNumber also gives its database two names, which must not
// take the lost position for each other's.
func TestLateWitnessKnowsALostEpochOfTheSameNumber(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		late := newDatabase(2, at(2, 500))
		twin := &database{system: late.system, row: late.row}
		g := newGroup(t, witness.Config{}, newDatabase(1, at(1, 100)), late, twin)
		if err := g.AskAll(t.Context(), at(2, 500)); err != nil {
			t.Fatal(err)
		}
		late.with(0, errDown)
		twin.with(0, errDown)
		mustGreet(t, g, at(2, 100))
		late.with(0, nil)
		twin.with(0, nil)
		if err := g.Hello(t.Context(), at(2, 900)); !errors.Is(err, participant.ErrSetBack) {
			t.Errorf("the log that was set back is not disowned: %v", err)
		}
	})
}

func TestIdleLogWritesOnlyToAWitnessThatWasSetBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDatabase(1, at(1, 10))
		g := newGroup(t, witness.Config{}, d)
		mustGreet(t, g, at(2, 20))
		mustGreet(t, g, at(2, 20))
		d.seen = at(1, 10)
		mustGreet(t, g, at(2, 20))
		if d.seen != at(2, 20) || d.writes != 2 {
			t.Errorf("the witness has %+v after %d writes", d.seen, d.writes)
		}
	})
}

func TestAddedResourceBecomesAWitness(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDatabase(1, at(1, 10))
		g := newGroup(t, witness.Config{}, d)
		mustGreet(t, g, at(2, 10))
		mustGreet(t, g, at(2, 20))
		g.Remove("a")
		if err := g.Hello(t.Context(), at(2, 30)); !errors.Is(err, witness.ErrNoWitness) {
			t.Errorf("without resources: %v", err)
		}
		g.Add("again", d)
		mustGreet(t, g, at(2, 40))
		if d.seen != at(2, 40) {
			t.Errorf("the witness has %+v", d.seen)
		}
	})
}

func TestPausedResourceIsSilent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		paused := newDatabase(1, at(1, 10))
		g := newGroup(t, witness.Config{}, paused, newDatabase(2, at(1, 10)))
		g.SetPaused("a", true)
		mustGreet(t, g, at(2, 10))
		err := g.AskAll(t.Context(), at(2, 10))
		if !errors.Is(err, witness.ErrNoAnswer) || paused.writes > 0 {
			t.Errorf("after %d writes: %v", paused.writes, err)
		}
		g.SetPaused("a", false)
		if err := g.AskAll(t.Context(), at(2, 10)); err != nil {
			t.Error(err)
		}
	})
}

func TestTwoNamesOfOneDatabaseDoNotObjectToEachOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDatabase(1, at(1, 10))
		twin := (&database{system: d.system, row: d.row}).with(2*time.Second, nil)
		g := newGroup(t, witness.Config{}, d, twin)
		for lsn := range uint64(5) {
			mustGreet(t, g, at(2, 10+lsn))
			time.Sleep(time.Second)
		}
	})
}

func TestUsedNeedsEveryAnswerToSayNo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		blank, down := newDatabase(1, txn.Fence{}), newDatabase(2, at(1, 10)).with(0, errDown)
		for i, c := range []struct {
			databases []*database
			isUsed    bool
			err       error
		}{
			{[]*database{blank}, false, nil},
			{[]*database{blank, down}, false, witness.ErrNoAnswer},
			{[]*database{newDatabase(logServer, at(1, 10)), down}, true, nil},
		} {
			isUsed, err := newGroup(t, witness.Config{}, c.databases...).Used(t.Context())
			if isUsed != c.isUsed || !errors.Is(err, c.err) {
				t.Errorf("case %d: %v, %v", i, isUsed, err)
			}
		}
	})
}
