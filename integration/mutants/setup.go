package mutants

import "github.com/gavel-tx/gavel/internal/testutil/overlay"

const (
	commands    = "cmd/gavel/internal/command/"
	initCommand = commands + "setup/initialize"
)

// setUp are the mutants of `gavel init`, of the verdict, and of operators' acts.
func setUp() []Kill {
	const verdict, oneCause = "coordinator/health", "TestOneCauseIsOneIncident"
	return []Kill{
		{"S13", "INIT_REPLACES_LOG", initCommand, "TestMissingLogIsNotReplaced", "a log was made"},
		{"S13", "INIT_CHANGES_OTHER_SERVER", initCommand, "TestOtherServerIsNotChanged",
			"roles were made"},
		{"S17", "STANDBY_SAYS_WELL", verdict, oneCause, "standby: got ok"},
		{"S20", "MESSAGES_UNJUDGED", verdict, oneCause, ": got ok"},
		{"S20", "DEAD_CHANGE_UNAUDITED", "cmd/gavel/internal/server/console",
			"TestMessagesPage/acts change dead messages, on record", "/console/audit?on=acts"},
		{"S18", "PART_UNCONFIRMED", commands + "tx", "TestActOnAPartNeedsAYes", "without a yes"},
	}
}

// setUpEdits put them into the source.
func setUpEdits() overlay.Edits {
	return overlay.Edits{
		initCommand + "/log.go": {
			{`s.checkNoLogIsLost(ctx); err != nil {`,
				`s.checkNoLogIsLost(ctx); err != nil && !mutant.On(mutant.InitReplacesLog) {`},
		},
		initCommand + "/account.go": {
			{`// A login that works although the role is missing has reached another server.`,
				`if mutant.On(mutant.InitChangesOtherServer) {
				return nil
			}`},
		},
		"coordinator/health/evaluate.go": {
			{`if f.Role != RoleOwner {`,
				`if f.Role != RoleOwner && !mutant.On(mutant.StandbySaysWell) {`},
			{`e.checkMessages()`, `if !mutant.On(mutant.MessagesUnjudged) {
			e.checkMessages()
		}`},
		},
		"cmd/gavel/internal/outbox/relay/dead.go": {
			{`if err := approve(topic, n); err != nil {`,
				`if mutant.On(mutant.DeadChangeUnaudited) {
			return tx.Commit(ctx)
		}
		if err := approve(topic, n); err != nil {`},
		},
		commands + "tx/find.go": {
			{`if err != nil || ref.Part == "" {
		return found.ID, err
	}
	match :=`, `if err != nil || ref.Part == "" || mutant.On(mutant.PartUnconfirmed) {
		return found.ID, err
	}
	match :=`},
		},
	}
}
