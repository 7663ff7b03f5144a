//go:build soak

package clients

import (
	"context"
	"fmt"
	"maps"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/gavel-tx/gavel/internal/mysql/xabranch"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// markerLayouts put each product in the role of the delegate, and the delegate at each bank.
var markerLayouts = []string{"postgres-mysql", "mariadb-postgres", "mysql-mariadb"}

// needsXA has the rows of mysqlContract that do not apply to a delegate, by reason.
var needsXA = map[string]string{
	"the row finishes or loses a prepared branch: see markers-lost": `ended-by-hand
		evidence-of-rollback killed-after-prepare mysql-lost-prepare mysql-reuse-in-doubt
		mysql-killed-after-decision failover in-doubt`,
	"a row of markerBehaviours replaces it": `mysql-hidden-commit mysql-alone native-alone
		native-no-coordinator native-import`,
	"the row imitates a read-only resource, which cannot be a delegate": "mysql-reader",

	"one database has no name, and does not ask for one": `native-names native-draining`,
}

// needsChecksWhileAlone has the rows that use only bankA at first. If that bank is the delegate, a
// transaction of Spring behaves as it does without gavel: see MarkerChecks.
var needsChecksWhileAlone = []string{"stray-commit", "unproven-rollback", "paused-process",
	"starter-reports"}

// TestMarkersContract runs the rows of TestMySQLContract that apply, and the rows about markers.
func TestMarkersContract(t *testing.T) {
	t.Parallel()
	for _, r := range []struct {
		language *language
		// libraries has a list for each of markerLayouts.
		libraries [3]string
		omitted   string
	}{
		{goLanguage, [3]string{"pgx", "pgx", "pgx"}, ""},
		{javaLanguage,
			[3]string{"jdbc jpa-boot4", "bare-jdbc jdbc template-boot4", "jdbc jpa-boot3"}, ""},
		{typeScript,
			[3]string{"pg knex sequelize", "pg drizzle typeorm", "pg typeorm"}, notForNode},
		{pythonClient, [3]string{"pymysql sqlalchemy-session django",
			"mysqlclient sqlalchemy-binds django", "pymysql sqlalchemy-connection"},
			notForPython + " barrier-refuses"},
	} {
		omitted := strings.Fields(
			strings.Join(append(slices.Collect(maps.Values(needsXA)), r.omitted), " "))
		rows := slices.DeleteFunc(mysqlContract(), func(b behaviour) bool {
			return r.language == goLanguage || slices.Contains(omitted, b.name) ||
				strings.HasPrefix(b.name, "attached-")
		})
		for i, layout := range markerLayouts {
			t.Run(r.language.name+"/"+layout, func(t *testing.T) {
				chosen := r.language.withOnly(r.libraries[i])
				w := newMixedWorld(t, layout+"+markers")
				all := append(rows, markerBehaviours()...)
				w.runRows(t, all, reduceIfAsked(func(l *library, b behaviour) bool {
					isUnchecked := w.delegateBank() == bankA && l.isIn("template-boot4 jpa-boot3")
					return slices.Contains(chosen.libraries, l) && l.can(b) &&
						(!isUnchecked || !slices.Contains(needsChecksWhileAlone, b.name))
				}))
			})
		}
	}
}

// isMarkerDriver chooses one bare driver of each language.
func isMarkerDriver(l *library, b behaviour) bool {
	return l.can(b) && l.isIn("pgx jdbc pg pymysql")
}

// TestMarkersWithoutGrant begins with real coordinators that cannot grant, and then restarts them.
func TestMarkersWithoutGrant(t *testing.T) {
	t.Parallel()
	w := newMixedWorld(t, "postgres-mysql+markers",
		func(c *rig.Config) { c.Flags = append(c.Flags, "--classic") })
	row := markerRow("fallback", "", func(c *trial, bank string) {
		c.expectFallback(bank)
		c.party.meetOnce(func() { c.must(w.restartWithoutClassic()) })
		c.transferUntil(bank, true, c.expectCommit)
	})
	w.runRows(t, []behaviour{row}, isMarkerDriver)
}

// restartWithoutClassic restarts both coordinators without --classic, and waits until transactions
// can begin.
func (w *world) restartWithoutClassic() error {
	(*w.releaseOwner.Load())()
	for _, p := range w.Coordinators {
		p.Kill()
	}
	for _, p := range w.Coordinators {
		p.Args = slices.DeleteFunc(p.Args, func(arg string) bool { return arg == "--classic" })
		if err := p.Restart(w.t.Context()); err != nil {
			return err
		}
	}
	_, err := w.awaitOwner()
	w.keepOwner()
	return err
}

// TestMarkersOverruleSilentClient pauses a client whose transaction has longTimeout. Only the
// detection of silent clients, and the adapter's KILL, can then free the rows.
func TestMarkersOverruleSilentClient(t *testing.T) {
	t.Parallel()
	row := markerRow("silent", "", func(c *trial, bank string) {
		c.settings.Coordinators = strings.Split(c.URL(), ",") // The front drops the client's ID.
		var waiter sync.WaitGroup
		defer waiter.Wait()
		c.expectOverruled(bank, longTimeout, func() {
			account := c.account
			waiter.Go(func() {
				c.exec(otherBank(bank), `SELECT 1 FROM acct WHERE id = $1 FOR UPDATE`, account)
			})
		})
	})
	for _, layout := range markerLayouts[:2] {
		t.Run(layout, func(t *testing.T) {
			// Without the other flags, the setting silent-client of gavel init applies.
			w := newMixedWorld(t, layout+"+markers",
				func(c *rig.Config) { c.Flags = []string{"--grace", "1s"} })
			w.grantKill()
			w.runRows(t, []behaviour{row}, isMarkerDriver)
		})
	}
}

// grantKill restores the privilege that newMixedWorld revokes.
func (w *world) grantKill() {
	for _, m := range w.mysql {
		rig.Must(w.t, m.Exec(w.t.Context(), xabranch.EndGrant(rig.CoordinatorRole)))
	}
	rig.Must(w.t, w.failOver())
}

var xaEvent = regexp.MustCompile(`(?i)^(use \S+; )?XA `)

// TestMarkersKeepXAOutOfBinaryLog reads the log after commits, rollbacks and killed clients. The
// coordinators start after the opt-in, so the log would also have their probes.
func TestMarkersKeepXAOutOfBinaryLog(t *testing.T) {
	t.Parallel()
	rows := slices.DeleteFunc(markerBehaviours(), func(b behaviour) bool {
		return !slices.Contains([]string{"markers-commits", "markers-alone", "markers-key",
			"markers-alone-in-doubt"}, b.name) && !strings.HasPrefix(b.name, "markers-lost-client")
	})
	for _, layout := range markerLayouts[:2] {
		t.Run(layout, func(t *testing.T) {
			w := newMixedWorld(t, layout+"+markers")
			w.runRows(t, rows, isMarkerDriver)
			events, err := readBinlog(t.Context(), w.mysql[w.delegateBank()])
			rig.Must(t, err)
			hasText := func(text string) func(string) bool {
				return func(event string) bool { return strings.Contains(event, text) }
			}
			// The trial commit of gavel init precedes the opt-in.
			optIn := slices.IndexFunc(events, hasText("gavel.marker"))
			if optIn < 0 || !slices.ContainsFunc(events[:optIn], xaEvent.MatchString) {
				t.Fatalf("the log lacks the opt-in, or an XA event before it: %q", events)
			}
			if !slices.ContainsFunc(events[optIn:], hasText("(gavel.marked)")) {
				t.Error("the log has no marker")
			}
			for _, event := range events[optIn:] {
				if xaEvent.MatchString(event) {
					t.Errorf("the log has %s", event)
				}
			}
		})
	}
}

// ledgerLoad repeats transfers that write their names into both ledgers.
type ledgerLoad struct {
	storm
	isStopped atomic.Bool
}

// transfer commits, fails before the commit, or is refused at PostgreSQL's PREPARE. With XA, the
// last case would leave a prepared row in the binary log.
func (l *ledgerLoad) transfer(c *trial, n int) {
	name := newName()
	entry := "INSERT INTO ledger VALUES ('" + name + "')"
	ends := [][]step{nil, {c.update(otherBank(c.delegateBank()), 200_000)}, nil, {fail}}
	o := c.attemptOnly(transaction(append([]step{c.update(bankA, 0), c.update(bankB, 0),
		sql(bankA, entry), sql(bankB, entry)}, ends[n%len(ends)]...)...))
	l.mu.Lock()
	defer l.mu.Unlock()
	l.outcomes[name] = o
}

// TestMigrationMatchesOutcomes has gh-ost replace the table ledger, from MySQL's binary log.
func TestMigrationMatchesOutcomes(t *testing.T) {
	t.Parallel()
	w, load := newMixedWorld(t, "postgres-mysql+markers"), &ledgerLoad{}
	load.outcomes = map[string]outcome{}
	w.runRows(t, []behaviour{markerRow("migration", "", load.run)}, isMarkerDriver)
	c := w.newTrial(goLibrary, nil, nil, hang)
	load.accounts = []string{c.account}
	good := load.check(c)
	c.number(bankB, "SELECT count(note) FROM ledger") // Only the new table has this column.
	if err := c.failure(); err != nil || good < len(load.outcomes)/4 {
		t.Errorf("%d of %d transfers have committed: %v", good, len(load.outcomes), err)
	}
}

// run transfers before the migration, while gh-ost applies the log, and during the cut-over.
func (l *ledgerLoad) run(c *trial, bank string) {
	const transfers = 40
	m, postponement := c.mysql[bank], filepath.Join(c.Dir, "postpone")
	n := 0
	transferWhile := func(goesOn func() bool) {
		for ; goesOn() && c.failure() == nil; n++ {
			l.transfer(c, n)
		}
	}
	transferWhile(func() bool { return n < transfers })
	var migration sync.WaitGroup
	defer migration.Wait()
	c.party.meetOnce(func() {
		c.must(os.WriteFile(postponement, nil, 0o600))
		migration.Go(func() {
			defer l.isStopped.Store(true)
			c.must(c.runGhost(m, postponement))
		})
	})
	transferWhile(func() bool {
		return !l.isStopped.Load() && c.number(bank, `SELECT count(*) FROM
			information_schema.columns WHERE table_schema = $1 AND column_name = 'note'`, bank) == 0
	})
	end := n + transfers
	transferWhile(func() bool { return n < end })
	c.party.meetOnce(func() { c.must(os.Remove(postponement)) })
	transferWhile(func() bool { return !l.isStopped.Load() })
}

// runGhost adds a column to the table ledger. The cut-over waits while a file exists.
func (w *world) runGhost(m *rig.Database, postponement string) error {
	ctx, cancel := context.WithTimeout(w.t.Context(), 5*hang)
	defer cancel()
	tool, err := testmain.FindTool("gh-ost")
	if err != nil {
		return err
	}
	host, port, err := net.SplitHostPort(m.Addr())
	if err != nil {
		return err
	}
	if err := m.Exec(ctx, "CREATE USER migrator", "GRANT ALL ON *.* TO migrator"); err != nil {
		return err
	}
	out, err := exec.CommandContext(ctx, filepath.Join(tool, "gh-ost"), "--execute",
		"--host", host, "--port", port, "--user", "migrator", "--allow-on-master",
		"--assume-master-host", m.Addr(), "--assume-rbr", "--database", m.Database,
		"--table", "ledger", "--alter", "ADD COLUMN note INT",
		"--postpone-cut-over-flag-file", postponement,
		"--throttle-additional-flag-file", postponement+".throttle",
		"--serve-socket-file", postponement+".socket").CombinedOutput()
	if err != nil {
		return fmt.Errorf("gh-ost: %w\n%s", err, out)
	}
	return nil
}
