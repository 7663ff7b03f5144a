package mutants

// operationMutants are the mutants of gavel init, the verdict, operators' commands, and credentials
// that change.
var operationMutants = []mutant{{
	name: "ANYONE_COORDINATES", fault: "lets each process with a certificate act as a coordinator",
	edits: []edit{{"cmd/gavel/internal/command/participant/authorize.go", `if len(allowed) == 0 ||`,
		`if len(allowed) == 0 || mutant.On() ||`}},
	tests: []test{{"S18", "TestNamesSayWhoMayDoWhat", "app: <nil>, want NOT_ADMITTED"}},
}, {
	name: "ANY_EMAIL", fault: "takes an email address for a name that its issuer has not verified",
	edits: []edit{{"cmd/gavel/internal/server/issuer/token.go", `if key == emailClaim {`,
		`if key == emailClaim && !mutant.On() {`}},
	tests: []test{{"S18", "TestBadTokens", `"oidc:ann@example.org", <nil>; want UNAUTHENTICATED`}},
}, {
	name: "INIT_REPLACES_LOG", fault: "lets gavel init make a new log although there was one",
	edits: []edit{{"cmd/gavel/internal/command/setup/initialize/log.go",
		`s.checkNoLogIsLost(ctx); err != nil {`,
		`s.checkNoLogIsLost(ctx); err != nil && !mutant.On() {`}},
	tests: []test{{"S13", "TestMissingLogIsNotReplaced", "a log was made"}},
}, {
	name: "INIT_RECORDS_NO_LOG", fault: "lets another directory get a second log",
	edits: []edit{{"cmd/gavel/internal/command/setup/initialize/log.go",
		`err != nil || !isNeeded {`,
		`err != nil || !isNeeded || mutant.On() {`}},
	tests: []test{{"S13", "TestOtherDirectoryGetsNoSecondLog", "a second log was made"}},
}, {
	name: "INIT_IGNORES_PUBLICATION", fault: "creates tables that stop logical replication",
	edits: []edit{{"cmd/gavel/internal/command/setup/initialize/effects.go",
		`if f.publications.Names != "" {`,
		`if f.publications.Names != "" && !mutant.On() {`}},
	tests: []test{{"S15", "TestLogicalReplicationKeepsWorking", "roles were made"}},
}, {
	name: "INIT_DROPS_TLS", fault: "leaves PGSSLMODE out of the settings file",
	edits: []edit{{"cmd/gavel/internal/command/setup/initialize/tls.go",
		`if !isInURL {`,
		`if !isInURL && !mutant.On() {`}},
	tests: []test{{"S18", "TestTLSSettingsOfTheEnvironmentAreStored", "verifies no certificate"}},
}, {
	name: "REMOVAL_UNGUARDED", fault: "drops tables despite prepared branches and messages",
	edits: []edit{{"cmd/gavel/internal/command/setup/initialize/remove_postgres.go",
		`guards := r.listGuards(d, c)`,
		`guards := r.listGuards(d, c); if mutant.On() { guards = nil }`}},
	tests: []test{{"L1", "TestRemovalRefusesToLoseData", "the tables were dropped"}},
}, {
	name: "REMOVAL_IGNORES_LOG", fault: "removes a database of an unfinished transaction",
	edits: []edit{{"cmd/gavel/internal/command/setup/initialize/remove.go",
		`(d); isOpen {`,
		`(d); isOpen && !mutant.On() {`}},
	tests: []test{{"S8", "TestRemovalWaitsForLoggedTransactions", "recovery needs was removed"}},
}, {
	name: "REMOVAL_WITHOUT_LOG", fault: "removes a database without reading its log",
	edits: []edit{{"cmd/gavel/internal/command/setup/initialize/remove.go",
		`&& d.isSetUp() {`,
		`&& d.isSetUp() && !mutant.On() {`}},
	tests: []test{{"S8", "TestRemovalWaitsForLoggedTransactions", "removed without its log"}},
}, {
	name: "REMOVAL_SQL_TAKES_ROLE", fault: "lets saved SQL drop an owner role that is in use",
	edits: []edit{{"cmd/gavel/internal/command/setup/initialize/remove_roles.go",
		`if isGuarded[d.role] {`,
		`if isGuarded[d.role] || mutant.On() {`}},
	tests: []test{{"L1", "TestSavedRemovalKeepsOwnerRoleInUse", "role of billing was dropped"}},
}, {
	name: "REMOVAL_TAKES_SHARED_ROLE", fault: "drops the owner role of another database",
	edits: []edit{{"cmd/gavel/internal/command/setup/initialize/remove_roles.go",
		`if r.isRemoved(d, name) {`,
		`if r.isRemoved(d, name) || mutant.On() {`}},
	tests: []test{{"L1", "TestRemovalRestoresTheServer", "a shared role would be dropped"}},
}, {
	name: "REMOVAL_BY_NAME_ONLY", fault: "drops a user's table that has one of gavel's names",
	edits: []edit{{"cmd/gavel/internal/config/dbsetup/objects.go",
		`return !slices.Contains(all, one)`,
		`return !slices.Contains(all, one) && !mutant.On()`}},
	tests: []test{{"S15", "TestRemovalKeepsNamesakesAmongOwnTables",
		"the user's table was dropped"}},
}, {
	name:  "INIT_CHANGES_OTHER_SERVER",
	fault: "sets up a database that is not the one of the settings file",
	edits: []edit{{"cmd/gavel/internal/command/setup/initialize/account.go",
		`// A login that works although the role is missing has reached another server.`,
		`if mutant.On() {
				return nil
			}`}},
	tests: []test{{"S13", "TestOtherServerIsNotChanged", "roles were made"}},
}, {
	name: "ROLLBACKS_PILE_UP", fault: "keeps all rollbacks for a resource that is down",
	edits: []edit{{"internal/coordinator/core/resource_queue.go", `!rq.monitor.contact.isFailing {`,
		`!rq.monitor.contact.isFailing || mutant.On() {`}},
	tests: []test{{"L2", "TestRollbacksDoNotWaitForResourceThatIsDown", "are still active"}},
}, {
	name: "DEAD_CHANGE_UNAUDITED", fault: "drops a dead message without an audit entry",
	edits: []edit{{"internal/relay/dead.go",
		`if err := approve(topic, n); err != nil {`,
		`if mutant.On() {
			return tx.Commit(ctx)
		}
		if err := approve(topic, n); err != nil {`}},
	tests: []test{{"S20", "TestMessagesPage/acts change dead messages, on record",
		"/console/audit?on=acts"}},
}, {
	name: "REMOVAL_STRANDS_MESSAGES", fault: "removes a resource that has unsent messages",
	edits: []edit{{"coordinator/resources.go", `case len(topics) > 0:`,
		`case len(topics) > 0 && !mutant.On():`}},
	tests: []test{{"S20", "TestRemovalStrandsNoMessages", "was removed with its messages"}},
}, {
	name: "CONSOLE_TOKEN_UNCHECKED", fault: "opens the console for any cookie",
	edits: []edit{{"cmd/gavel/internal/server/access/token_file.go",
		`cookie.Value) == nil`, `cookie.Value) == nil || err == nil && mutant.On()`}},
	tests: []test{{"S18", "TestBrowserSignsInWithTheConsoleToken", "GET /console/audit lacks"}},
}, {
	name: "FORWARDED_TO_OPEN_OWNER", fault: "forwards a browser to an owner without an access file",
	edits: []edit{{"cmd/gavel/internal/command/coordinator/replica.go",
		`if p.guard.Separates() {`, `if p.guard.Separates() && !mutant.On() {`}},
	tests: []test{{"S18", "TestOwnerWithoutAccessFileGetsNoGuardedClients",
		"an anonymous browser got 200"}},
}, {
	name:  "PART_UNCONFIRMED",
	fault: "acts on the transaction that a part of an id happens to match",
	edits: []edit{{"cmd/gavel/internal/command/tx/find.go",
		`if err != nil || ref.Part == "" {
		return found.ID, err
	}
	match :=`,
		`if err != nil || ref.Part == "" || mutant.On() {
		return found.ID, err
	}
	match :=`}},
	tests: []test{{"S18", "TestActOnAPartNeedsAYes", "without a yes"}},
}, {
	name: "FIRST_URL_KEPT", fault: "never reads the file of a URL again",
	edits: []edit{{"internal/base/dsn/url_file.go", `if !IsFile(ref) {`,
		`if !IsFile(ref) || mutant.On() {`}},
	tests: []test{
		{"L9", "TestBranchesAreFinishedWithTheNewPassword",
			"the branch is committed with the new password"},
		{"L9", "TestReplacedLinkIsFollowed", "first:p@tcp"},
	},
}, {
	name:  "RELAY_FOLLOWS_ANY_URL",
	fault: "sends the messages of any database that a changed file names",
	edits: []edit{{"internal/relay/session.go", `&& identity != r.identity {`,
		`&& identity != r.identity && !mutant.On() {`}},
	tests: []test{{"S20", "TestFileWithAnotherDatabaseIsRefused",
		"a message of another database was sent"}},
}}
