//go:build integration || soak

package pglog_test

import (
	"errors"
	"log/slog"
	"strings"
	"sync"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txlog/pglog"
)

// contents returns the names and rows of the schema gavel.
func (n *node) contents() string {
	n.t.Helper()
	return evaluate[string](n, `coalesce((SELECT 'gavel:' || coalesce(string_agg(c.relname ||
			query_to_xml('TABLE ' || c.oid::regclass, true, false, '')::text,
			'' ORDER BY c.relname), '')
		FROM pg_namespace s LEFT JOIN pg_class c ON c.relnamespace = s.oid AND c.relkind = 'r'
		WHERE s.nspname = 'gavel' GROUP BY s.oid), '')`)
}

// wantRefused calls Init for a new log and Open for the default one. Both must return the error,
// and neither may change the node or write a line.
func wantRefused(t *testing.T, n *node, dsn string, want error, words string) {
	t.Helper()
	var said lines
	before, logger := n.contents(), slog.New(slog.NewTextHandler(&said, nil))
	other := dial(t, pglog.Config{DSN: dsn, Name: "new", Logger: logger})
	_, initErr := other.Init(t.Context(), false)
	_, openErr := tryTake(t, dial(t, pglog.Config{DSN: dsn, Logger: logger}).Store(), nil)
	for _, err := range []error{initErr, openErr} {
		if !errors.Is(err, want) || !strings.Contains(err.Error(), words) ||
			strings.Contains(err.Error(), "etcd") {
			t.Errorf("want %q with %q, got %v", want, words, err)
		}
	}
	if after := n.contents(); after != before {
		t.Errorf("a refusal has changed\n%s\nto\n%s", before, after)
	}
	if said.count("\n") > 0 {
		t.Errorf("a refusal writes %s", &said)
	}
}

func TestBadDatabaseIsRefused(t *testing.T) {
	n := newDatabase(t, "refusals")
	c := dial(t, pglog.Config{DSN: dsnOf(n)})
	const hide = `REVOKE EXECUTE ON FUNCTION pg_walfile_name FROM PUBLIC`
	const show = `GRANT EXECUTE ON FUNCTION pg_walfile_name TO PUBLIC`
	for _, spoil := range []struct {
		do, undo string
		want     error
	}{
		{`REVOKE CREATE ON DATABASE refusals FROM gavel`,
			`GRANT CREATE ON DATABASE refusals TO gavel`, pglog.ErrDenied},
		{hide, show, pglog.ErrNoTimeline},
		// The tables can be made, and the head row cannot.
		{`ALTER DEFAULT PRIVILEGES FOR ROLE gavel REVOKE USAGE ON SCHEMAS FROM gavel`,
			`ALTER DEFAULT PRIVILEGES FOR ROLE gavel GRANT USAGE ON SCHEMAS TO gavel`,
			pglog.ErrDenied},
	} {
		n.exec(spoil.do)
		_, initErr := c.Init(t.Context(), false)
		_, openErr := tryTake(t, c.Store(), nil)
		if !errors.Is(initErr, spoil.want) || !errors.Is(openErr, txlog.ErrNotALog) ||
			n.contents() != "" {
			t.Errorf("%s: %v; %v; %s", spoil.do, initErr, openErr, n.contents())
		}
		n.exec(spoil.undo)
	}
	initLog(t, pglog.Config{DSN: dsnOf(n)}, false)
	for _, spoil := range []struct {
		do, undo string
		want     error
		words    string
	}{
		{`REVOKE ALL ON gavel.log_head FROM gavel`, `GRANT ALL ON gavel.log_head TO gavel`,
			pglog.ErrDenied, "log_head"},
		{`ALTER TABLE gavel.log_floor SET UNLOGGED`, `ALTER TABLE gavel.log_floor SET LOGGED`,
			pglog.ErrNotDurable, "gavel.log_floor is unlogged"},
		{hide, show, pglog.ErrNoTimeline, "hides its timeline"},
		{`UPDATE gavel.log_format SET version = version + 1`,
			`UPDATE gavel.log_format SET version = version - 1`, pglog.ErrNewerFormat, "newer"},
	} {
		n.exec(spoil.do)
		wantRefused(t, n, dsnOf(n), spoil.want, spoil.words)
		n.exec(spoil.undo)
	}
	wantRefused(t, n, dsnOf(n)+" dbname=missing", pglog.ErrDenied, `"missing" does not exist`)
	wantRefused(t, n, dsnAt(n.address())+"&password=wrong", pglog.ErrDenied, "password")
	wantRefused(t, n, "postgres://gavel@"+pooler+"/pooled?sslmode=disable", pglog.ErrPooler,
		"pgbouncer")
	before := n.contents()
	if _, err := c.Init(t.Context(), true); !errors.Is(err, txlog.ErrExists) ||
		n.contents() != before {
		t.Errorf("a second Init, with another declaration: %v", err)
	}
}

func TestBadServerIsRefused(t *testing.T) {
	t.Parallel()
	primary, standby := startPair(t, false)
	var said lines
	running := initLog(t, pglog.Config{DSN: dsnOf(primary), Name: "running",
		Logger: slog.New(slog.NewTextHandler(&said, nil))}, false)
	initLog(t, pglog.Config{DSN: dsnOf(primary)}, false)
	standby.cutOff(primary)
	wantRefused(t, standby, dsnOf(standby), pglog.ErrStandby, "standby")

	setFsync := func(value string) {
		noError(t, primary.Configure(t.Context(), map[string]string{"fsync": value}))
		// The postmaster signals all sessions before it starts another one.
		testmain.Await(t, "fsync = "+value, func() bool {
			primary.disconnect()
			return evaluate[string](primary, `current_setting('fsync')`) == value
		})
	}
	setFsync("off")
	wantRefused(t, primary, dsnOf(primary), pglog.ErrNotDurable, "fsync is off")
	setFsync("on")

	o := take(t, running.Store())
	before := said.count("fsync is off")
	setFsync("off")
	o.send("waits")
	testmain.Await(t, "a line", func() bool {
		return said.count("fsync is off") > before || o.isAnswered()
	})
	if o.isAnswered() || primary.hasRecord("waits") {
		t.Fatal("an open log appends after a reload has switched fsync off")
	}
	setFsync("on")
	noError(t, o.wait())
}

func TestHiddenTimelineNeedsLossless(t *testing.T) {
	n := newDatabase(t, "hidden")
	cfg := pglog.Config{DSN: dsnOf(n)}
	initLog(t, cfg, false)
	n.exec(`REVOKE EXECUTE ON FUNCTION pg_walfile_name FROM PUBLIC`)
	c := dial(t, cfg)
	noError(t, c.SetLossless(t.Context(), true))
	if err := c.SetLossless(t.Context(), false); !errors.Is(err, pglog.ErrNoTimeline) {
		t.Errorf("the declaration is withdrawn: %v", err)
	}
	noError(t, take(t, c.Store()).force("declared later"))
	cfg.Name = "new"
	noError(t, take(t, initLog(t, cfg, true).Store()).force("declared at once"))
}

func TestPlaceWithoutLogTakesNewDeclaration(t *testing.T) {
	c := dial(t, pglog.Config{DSN: shared.DSN("postgres"), Name: "declared"})
	noError(t, c.Setup(t.Context(), true))
	_, err := c.Init(t.Context(), false)
	noError(t, err)
	if st, err := c.Status(t.Context()); err != nil || st.IsLossless {
		t.Errorf("%+v, %v", st, err)
	}
}

func TestConcurrentInitsMakeOneLog(t *testing.T) {
	cfg := pglog.Config{DSN: dsnOf(newDatabase(t, "inits"))}
	errs := make([]error, 4)
	var inits sync.WaitGroup
	for i := range errs {
		c := dial(t, cfg)
		inits.Go(func() { _, errs[i] = c.Init(t.Context(), false) })
	}
	inits.Wait()
	made := 0
	for _, err := range errs {
		if err == nil {
			made++
		} else if !errors.Is(err, txlog.ErrExists) {
			t.Error(err)
		}
	}
	if made != 1 {
		t.Errorf("%d logs were made", made)
	}
}

func TestBadNameIsRefused(t *testing.T) {
	for _, name := range []string{"a b", "/a", "a/", "a/b/c", "a'b", strings.Repeat("a", 64)} {
		if _, err := pglog.Dial(pglog.Config{DSN: shared.DSN("postgres"), Name: name}); err == nil {
			t.Errorf("%q is a name", name)
		}
	}
	c := dial(t, pglog.Config{DSN: shared.DSN("postgres"), Name: "a/moved-1"})
	if _, err := c.Init(t.Context(), false); err == nil {
		t.Error("a log is made within another one")
	}
}
