package mutants

// messageMutants are the mutants of the relay, and of its consumers' filter.
var messageMutants = []mutant{{
	name: "REMOVED_BEFORE_SENT", fault: "removes a message before its broker has stored it",
	edits: []edit{{"internal/relay/worker.go", `b := batch{lane: l}`,
		`if mutant.On() {
		var all []result
		for _, r := range rows {
			all = append(all, result{row: r})
		}
		_ = w.table.saveResults(ctx, all, w.cfg.retryDelay)
	}
	b := batch{lane: l}`}},
	tests: []test{{"S20", "TestFailureHoldsItsKey", "many attempts"}},
}, {
	name:  "WRITERS_NOT_AWAITED",
	fault: "moves the relay's watermark past messages that are yet to be committed",
	edits: []edit{{"internal/relay/scan.go", `if len(s.writers) == 0 {`,
		`if len(s.writers) == 0 || mutant.On() {`}},
	tests: []test{{"S20", "TestLateCommitKeepsItsPlace", `arrived as "b"`}},
}, {
	name:  "ID_BEFORE_LOCK",
	fault: "draws the id of a message before the transaction has the lock of its key",
	edits: []edit{
		{"internal/postgres/pgbranch/message.go", `"  IF NEW.lane IS NOT NULL THEN\n" +`,
			`map[bool]string{true: "  NEW.id := pg_catalog.nextval('gavel.message_id');\n"}[
				mutant.On()] +
			"  IF NEW.lane IS NOT NULL THEN\n" +`},
		{"internal/postgres/pgbranch/message.go",
			`"  NEW.id := pg_catalog.nextval('gavel.message_id');\n" +`,
			`map[bool]string{false: "  NEW.id := pg_catalog.nextval('gavel.message_id');\n"}[
				mutant.On()] +`},
	},
	tests: []test{{"S20", "TestMessagesOfAKeyAreInCommitOrder", `in the order "acb"`}},
}, {
	name: "RECEIVED_APART", fault: "remembers a received message in a separate transaction",
	edits: []edit{{"client/pgxtx/publish.go", `tag, err := (&tx{b: b}).Exec(`,
		`exec := (&tx{b: b}).Exec
	if mutant.On() {
		exec = db.pool.Exec
	}
	tag, err := exec(`}},
	tests: []test{{"S20", "TestOnceIsPartOfTheTransaction",
		"alice has 100 and bob 100, want 70 and 130"}},
}}
