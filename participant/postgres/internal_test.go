package postgres

import (
	"errors"
	"math"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/internal/postgres/pgserver"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/internal/sqlresource"
	"github.com/gavel-tx/gavel/txn"
)

func TestPureFullXID(t *testing.T) {
	for _, c := range []struct {
		low  uint32
		next uint64
		want uint64
	}{
		{1000, 1001, 1000},
		{1002, 1001, 1002}, // prepared between the two questions
		{math.MaxUint32, 1<<32 + 5, math.MaxUint32},
		{3, 1<<32 + 5, 1<<32 + 3},
		{2, 7<<32 - 1, 7<<32 + 2},
		{1 << 31, 3<<32 + 1<<31 + 1, 3<<32 + 1<<31},
	} {
		if got := fullXID(c.low, c.next); got != c.want {
			t.Errorf("fullXID(%d, %d) = %d, want %d", c.low, c.next, got, c.want)
		}
	}
}

func TestPureEpochOf(t *testing.T) {
	const log txn.LogID = 5
	name := applicationName(log, 17, "ABCD2345")
	if e, ok := parseEpoch(name, log); !ok || e != 17 {
		t.Errorf("epochOf(%q) = %d, %v", name, e, ok)
	}
	if len(name) > 63 {
		t.Errorf("PostgreSQL cuts names of sessions at 63 bytes: %q", name)
	}
	for _, other := range []string{"", "psql", applicationName(6, 17, "A"), "gavel/" + log.String(),
		"gavel/" + log.String() + "/x/A", "gavel/" + log.String() + "/99999999999/A"} {
		if e, ok := parseEpoch(other, log); ok {
			t.Errorf("epochOf(%q) = %d", other, e)
		}
	}
}

// Answers of concurrent connections overtake each other; only who was asked after a position was
// known may be held to it.
func TestPurePast(t *testing.T) {
	id, other := txn.Identity{System: 1, Database: 1}, txn.Identity{System: 2, Database: 1}
	at := func(timeline uint32, lsn uint64) txn.Position {
		return txn.Position{Timeline: timeline, LSN: lsn}
	}
	place := func(id txn.Identity, p txn.Position) pgbranch.Place {
		return pgbranch.Place{Identity: id, Position: p}
	}
	k := &connector{c: Config{Name: "r"}, past: &sqlresource.Past{}}
	for _, step := range []struct {
		what   string
		place  pgbranch.Place
		before txn.Position
		held   bool
	}{
		{"the first is the right one", place(id, at(1, 10)), at(0, 0), false},
		{"it moved on", place(id, at(1, 30)), at(1, 10), false},
		{"an answer that was overtaken", place(id, at(1, 20)), at(1, 10), false},
		{"a backup", place(id, at(1, 20)), at(1, 30), true},
		{"a stranger", place(other, at(1, 40)), at(1, 30), true},
		{"a failover, to a lower position", place(id, at(2, 5)), at(1, 30), false},
		{
			"the old primary, asked before the failover was seen", place(id, at(1, 50)),
			at(1, 30), true,
		},
		{"the new primary", place(id, at(2, 6)), at(2, 5), false},
	} {
		err := k.verifyServer(step.place, step.before)
		if _, held := errors.AsType[*HeldError](err); held != step.held {
			t.Errorf("%s: %v", step.what, err)
		}
	}
	if got, seen := k.past.Known(); got != id || seen != at(2, 6) {
		t.Errorf("known: %v, %v", got, seen)
	}
	if err := k.verifyServer(pgbranch.Place{Standby: true, Identity: id}, at(2, 6)); !errors.Is(err,
		ErrStandby) {
		t.Errorf("a standby: %v", err)
	}
}

// Each fault that a set-up can have is found, with a command to paste.
func TestPureChecks(t *testing.T) {
	good := serverFacts{role: "gavel", owner: "gavel_owner",
		slots:          pgserver.Slots{Max: 200, MaxConns: 100},
		fsync:          true,
		fullPageWrites: true, ownerExists: true, canSetOwner: true, members: "app",
		grantSQL: `GRANT "gavel_owner" TO "gavel";`}
	for _, c := range good.runChecks() {
		if c.Level != participant.LevelOK || c.Fix != "" {
			t.Errorf("a good set-up: %+v", c)
		}
	}
	for what, c := range map[string]struct {
		fault func(*serverFacts)
		level participant.Level
		fix   string
	}{
		"no slots": {
			func(f *serverFacts) { f.slots.Max = 0 }, participant.LevelFail,
			"max_prepared_transactions = 100",
		},
		"few slots": {
			func(f *serverFacts) { f.slots.Max = 99 }, participant.LevelWarn,
			"max_prepared_transactions = 198",
		},
		"used slots": {
			func(f *serverFacts) { f.slots.Used = 160 }, participant.LevelWarn,
			"max_prepared_transactions = 400",
		},
		"fsync": {
			func(f *serverFacts) { f.fsync = false }, participant.LevelFail,
			"SET fsync = on; SELECT pg_reload_conf();",
		},
		"full pages": {
			func(f *serverFacts) { f.fullPageWrites = false }, participant.LevelWarn,
			"SET full_page_writes = on; SELECT pg_reload_conf();",
		},
		"no owner": {func(f *serverFacts) { f.owner = "" }, participant.LevelWarn, "CREATE ROLE"},
		"owner missing": {
			func(f *serverFacts) { f.ownerExists = false }, participant.LevelFail,
			`CREATE ROLE "gavel_owner" NOLOGIN`,
		},
		"owner not taken": {
			func(f *serverFacts) { f.canSetOwner = false }, participant.LevelFail,
			`GRANT "gavel_owner" TO "gavel"`,
		},
		"no application": {
			func(f *serverFacts) { f.members = "" }, participant.LevelWarn,
			`GRANT "gavel_owner" TO APP`,
		},
		"a reaper": {
			func(f *serverFacts) { f.timeoutSetting = "prepared_x_timeout" }, participant.LevelFail,
			"RESET prepared_x_timeout",
		},
	} {
		f := good
		c.fault(&f)
		var found []participant.Check
		for _, check := range f.runChecks() {
			if check.Level != participant.LevelOK {
				found = append(found, check)
			}
		}
		if len(found) != 1 || found[0].Level != c.level ||
			!strings.Contains(found[0].Fix, c.fix) {
			t.Errorf("%s: %+v, want one %v with %q", what, found, c.level, c.fix)
		}
	}
}

// A server that is starting, stopping or full refuses a connection as severely as one where a right
// is missing, and says nothing about the history by it. Nor does a password that is being rotated.
func TestPureOnlyAMissingRightIsFinal(t *testing.T) {
	for code, want := range map[string]bool{"42501": true, "28000": true, "28P01": false,
		"57P03": false, "57P01": false, "53300": false, "08006": false} {
		if isReplicationDenied(code) != want {
			t.Errorf("%s: %v", code, !want)
		}
	}
}

// Managed servers refuse ALTER SYSTEM to everybody.
func TestPureFixesFitTheServer(t *testing.T) {
	for p, want := range map[pgserver.Provider]string{
		"tool":              "to 100 in the tool that manages",
		"":                  "ALTER SYSTEM SET max_prepared_transactions = 100;",
		"rds_superuser":     "set max_prepared_transactions to 100 in the DB parameter group",
		"cloudsqlsuperuser": "max_prepared_transactions to 100 among the database flags",
		"azure_pg_admin":    "max_prepared_transactions to 100 among the server parameters",
		"neon_superuser":    "through Neon's support",
		"supabase_admin":    "through Supabase's support",
	} {
		f := serverFacts{slots: pgserver.Slots{MaxConns: 100, Provider: p}}
		if got := f.checkSlots().Fix; !strings.Contains(got, want) {
			t.Errorf("%s: %s", p, got)
		}
		if got := f.checkDurability().Fix; strings.Contains(got, "ALTER") != (p == "") {
			t.Errorf("%s: %s", p, got)
		}
	}
}

func TestPureOldVersionsAreNamed(t *testing.T) {
	check := checkPlace(pgbranch.Place{Version: 130023}, nil)
	if check.Level != participant.LevelFail || check.What != "PostgreSQL 13.23 is not supported" {
		t.Errorf("%+v", check)
	}
}
