package mutants

// moveMutants are the mutants of examples/move, whose code users copy.
var moveMutants = []mutant{{
	name:  "MOVE_COPY_UNLOCKED",
	fault: "copies rows without locking them, which overwrites updates and restores deleted rows",
	edits: []edit{{"examples/move/table.go", " FOR SHARE`, after)",
		"`+map[bool]string{false: ` FOR SHARE`}[mutant.On()], after)"}},
	tests: []test{
		{"S1", "TestCopyKeepsConcurrentWrites/update", "only the new table has (1,1,"},
		{"S1", "TestCopyKeepsConcurrentWrites/delete", "only the new table has (1,1,"},
	},
}, {
	name:  "MOVE_DELETE_WITHOUT_UPSERT",
	fault: "deletes a row in the mirror without waiting for its prepared insert",
	edits: []edit{{"examples/move/table.go",
		`_, err = t.mirror.Exec(ctx, upsertSQL, row)`,
		`if !mutant.On() || statement != deleteSQL {
			_, err = t.mirror.Exec(ctx, upsertSQL, row)
		}`}},
	tests: []test{{"S1", "TestDeleteWaitsForCopiedRow", "only the new table has (2,2,"}},
}, {
	name:  "MOVE_OPPOSITE_LOCK_ORDER",
	fault: "locks the new row first after the switch, which deadlocks with the previous version",
	edits: []edit{{"examples/move/table.go",
		`if !t.isSwitched`, `if !t.isSwitched || mutant.On()`}},
	tests: []test{{"S1", "TestBothLeadersLockTheOldRowFirst", "has locked the new row"}},
}}
