//go:build integration || soak

package clients

import (
	"fmt"
	"slices"
)

// runID stands for the id of one run in a program's texts. Each run has its own rows.
const runID = "@run"

// helperTables have the rows that programs change. The id of a row is the run's id and a depth.
var helperTables = []string{"wallet", "counter", "pot"}

const helperSchema = `
	CREATE EXTENSION pg_trgm;
	CREATE TABLE doc (tenant text); INSERT INTO doc VALUES ('acme'), ('bolt'), ('core');
	ALTER TABLE doc ENABLE ROW LEVEL SECURITY;
	CREATE POLICY own ON doc USING (tenant = current_setting('app.tenant', true));
	CREATE FUNCTION set_tenant(name text) RETURNS text LANGUAGE sql AS
		$$SELECT set_config('app.tenant', name, true)$$;
	CREATE FUNCTION lock_wallet(name text) RETURNS bigint LANGUAGE sql AS
		$$SELECT bal FROM public.wallet WHERE id = name FOR UPDATE$$;
	CREATE FUNCTION stage(amount int) RETURNS bigint LANGUAGE plpgsql AS $$BEGIN
		CREATE TEMP TABLE IF NOT EXISTS batch (n int) ON COMMIT DROP;
		INSERT INTO batch VALUES (amount);
		RETURN (SELECT sum(n) FROM batch);
	END$$;
	GRANT ALL ON doc, seat, wallet, counter, pot TO PUBLIC`

// place is where a helper runs.
type place uint8

const (
	// atDelegate is bank_a. Only the delegate can use temporary tables.
	atDelegate place = 1 << iota
	atPrepared
	atMySQL
	atPostgres = atDelegate | atPrepared
	anywhere   = atPostgres | atMySQL
)

// topic is a kind of fault.
type topic string

const (
	concurrency topic = "concurrency"
	lifetime    topic = "lifetime"
	events      topic = "events"
)

// action is something that a helper does.
type action struct {
	name   string
	topic  topic
	places place
	needs  trait
	// add appends the action's steps to a helper.
	add func(h *helperBuilder)
	// isExclusive means that gavel may refuse the action inside a helper with the same action.
	isExclusive bool
	// isFragile means that gavel may refuse the action in concurrent helpers, as after a stall.
	isFragile bool
}

// allActions returns the actions in the order in which a helper runs them. So all helpers take
// their locks in one order, and the control cannot deadlock.
//
//nolint:funlen // a table
func allActions() []action {
	return []action{
		{name: "begin-event", topic: events, places: atPostgres, needs: hasBeginEvents,
			add: func(h *helperBuilder) { h.key = h.pickTenant() }},
		{name: "acquire-event", topic: events, places: atPostgres, needs: hasAcquireEvents,
			add: func(h *helperBuilder) { h.loan = &loan{key: h.pickTenant()} }},
		{name: "session-setting", topic: concurrency, places: anywhere, needs: hasConnections,
			add: setForSession},

		setLocally("set-local", `SET LOCAL app.tenant = '%s'`),
		setLocally("set-function", `SELECT public.set_tenant('%s')`),
		setLocally("set-block", `DO $$ BEGIN PERFORM set_config('app.tenant', '%s', true); END $$`),
		setLocally("set-json",
			`SELECT set_config(e ->> 0, e ->> 1, true) FROM json_array_elements(`+
				`'[["app.tenant", "%[1]s"], ["app.claim", "%[1]s"], `+
				`["search_path", "%[1]s"]]') AS e`),
		{name: "extension", topic: lifetime, places: atPostgres, add: func(h *helperBuilder) {
			h.run(`SET LOCAL pg_trgm.similarity_threshold = 0.%d`, 4+h.rand.IntN(5))
			h.observe(`public.show_limit()`)
		}},

		{name: "advisory-lock", topic: concurrency, places: atPostgres,
			add: func(h *helperBuilder) {
				// A nested helper would take the turn for these locks after the turn for rows.
				if h.depth == 0 {
					h.run(`SELECT 1 AS v FROM pg_advisory_xact_lock(hashtext('%s'))`, h.row())
					h.withdraw("pot",
						fmt.Sprintf(`FROM %s WHERE id = '%s'`, h.table("pot"), h.row()))
				}
			}},
		{name: "counter", topic: concurrency, places: anywhere, isFragile: true,
			add: func(h *helperBuilder) {
				h.increment("counter")
				h.pause()
				h.readOrdered(fmt.Sprintf(`FROM %s WHERE id = '%s'`, h.table("counter"), h.row()))
			}},
		{name: "row-lock", topic: concurrency, places: anywhere, add: func(h *helperBuilder) {
			h.withdraw("wallet",
				fmt.Sprintf(`FROM %s WHERE id = '%s' FOR UPDATE`, h.table("wallet"), h.row()))
		}},
		{name: "lock-function", topic: concurrency, places: atPostgres,
			add: func(h *helperBuilder) {
				h.withdraw("wallet", fmt.Sprintf(`FROM public.lock_wallet('%s') AS bal`, h.row()))
			}},

		stageRows("table-drop", "dropped", "DROP"),
		stageRows("table-delete", "emptied", "DELETE ROWS"),
		{name: "table-function", topic: lifetime, places: atDelegate, isExclusive: true,
			add: func(h *helperBuilder) {
				h.observe(fmt.Sprintf(`public.stage(%d)`, h.pickAmount()))
			}},
		// The duplicate is accepted only while the constraint has its initial mode.
		{name: "constraints", topic: lifetime, places: atPostgres, isExclusive: true,
			isFragile: true,
			add: func(h *helperBuilder) {
				seat := runID + h.newName("")
				h.run(`INSERT INTO public.seat VALUES ('%[1]s'), ('%[1]s')`, seat)
				h.run(`DELETE FROM public.seat WHERE name = '%s'`, seat)
				h.run(`SET CONSTRAINTS ALL IMMEDIATE`)
			}},
		{name: "cursor", topic: lifetime, places: atPostgres, isExclusive: true, isFragile: true,
			add: func(h *helperBuilder) {
				h.run(`DECLARE page CURSOR FOR SELECT '%s' AS v`, h.pickTenant())
				h.pause()
				h.store(h.newName(""), `FETCH page`)
			}},

		{name: "nested", topic: lifetime, places: anywhere, add: (*helperBuilder).nest},
		{name: "increment", topic: concurrency, places: anywhere,
			add: func(h *helperBuilder) { h.increment("wallet") }},
		{name: "savepoint", topic: lifetime, places: anywhere, isFragile: true, add: useSavepoint},
		{name: "role", topic: lifetime, places: atDelegate, add: func(h *helperBuilder) {
			h.run(`SET LOCAL ROLE tenant`)
		}},
		{name: "failure", topic: lifetime, places: anywhere,
			add: func(h *helperBuilder) { h.fails = true }},
	}
}

func setLocally(name, format string) action {
	return action{name: name, topic: lifetime, places: atPostgres, add: func(h *helperBuilder) {
		h.run(format, h.pickTenant())
		h.pause()
	}}
}

func setForSession(h *helperBuilder) {
	h.loan = &loan{set: "SET search_path TO " + h.pickTenant(), reset: "RESET search_path"}
	if h.place == atMySQL {
		h.loan = &loan{set: fmt.Sprintf("SET div_precision_increment = %d", 5+h.pickAmount()),
			reset: "SET div_precision_increment = DEFAULT"}
	}
}

func stageRows(name, table, onCommit string) action {
	return action{name: name, topic: lifetime, places: atDelegate, isExclusive: true,
		add: func(h *helperBuilder) {
			h.run(`CREATE TEMP TABLE IF NOT EXISTS %s (n int) ON COMMIT %s`, table, onCommit)
			h.run(`INSERT INTO %s VALUES (%d)`, table, h.pickAmount())
			h.pause()
			h.observe(`(SELECT sum(n) FROM ` + table + `)`)
		}}
}

// useSavepoint changes a row and a setting in a savepoint, and may roll both back.
func useSavepoint(h *helperBuilder) {
	outer := slices.Clip(h.steps)
	h.steps = nil
	h.increment("wallet")
	if h.place != atMySQL {
		forms := []string{`SET LOCAL app.tenant = '%s'`, `SELECT public.set_tenant('%s')`}
		h.run(forms[h.rand.IntN(len(forms))], h.pickTenant())
	}
	if h.rand.IntN(3) > 0 {
		h.steps = append(h.steps, fail)
	}
	h.steps = append(outer, try(h.newName(""), step{Do: "savepoint", At: h.at, Steps: h.steps}))
}
