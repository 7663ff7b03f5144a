package mutants

const (
	binaryLogChecks = "internal/mysql/mybinlog/mybinlog.go"
	markerSetUp     = "cmd/gavel/internal/config/dbsetup/mysql_markers.go"
	unsafeSettings  = "TestMySQLMarkersWarnOfUnsafeSettings"
)

// mysqlSetupMutants break the set-up of markers at MySQL and MariaDB, and its warnings.
var mysqlSetupMutants = []mutant{{
	name: "REPLICA_ROLE_IGNORED", fault: "accepts a server whose recovery removes commits",
	edits: []edit{{binaryLogChecks, `if strings.HasSuffix(role, "_SLAVE") {`,
		`if strings.HasSuffix(role, "_SLAVE") && !mutant.On() {`}},
	tests: []test{{"S5", unsafeSettings, `missing "removes acknowledged commits"`}},
}, {
	name: "OLD_SEMISYNC_IGNORED", fault: "accepts an older version whose recovery removes commits",
	edits: []edit{{binaryLogChecks, `&& cutsAsSemisyncReplica(version) {`,
		`&& cutsAsSemisyncReplica(version) && !mutant.On() {`}},
	tests: []test{{"S5", "TestRecoveryThatCutsCommitsIsARisk", "a semisynchronous replica of"}},
}, {
	name: "LOG_FILTER_IGNORED", fault: "accepts a binary log that omits the markers",
	edits: []edit{{binaryLogChecks, `included, ignored, err := readFilters(ctx, conn)`,
		`included, ignored, err := readFilters(ctx, conn)
	if mutant.On() {
		included, ignored = "", ""
	}`}},
	tests: []test{{"S1", unsafeSettings, `missing "binlog-do-db omits`}},
}, {
	name: "MARKER_SAFETY_UNCHECKED", fault: "leaves the unsafe settings out of doctor",
	edits: []edit{{"participant/mysql/delegate_check.go", `|| !place.BinaryLog {`,
		`|| !place.BinaryLog || mutant.On() {`}},
	tests: []test{{"S1", unsafeSettings, `missing "binlog-ignore-db has`}},
}, {
	name: "MARKERS_USE_DATABASE", fault: "stops a filtered replica with the set-up of markers",
	edits: []edit{{"internal/mysql/xabranch/schema.go",
		`	for _, account := range applications {`,
		`	if mutant.On() {
		all[0] = "USE " + database
	}
	for _, account := range applications {`}},
	tests: []test{{"L2", "TestMySQLMarkersCoverQualifiedNames", "has a default database"}},
}, {
	name: "SECOND_DELEGATE_UNREPORTED", fault: "hides the XA that remains with two delegates",
	edits: []edit{{"cmd/gavel/internal/config/checkup/resource.go", `if len(names) < 2 {`,
		`if len(names) < 2 || mutant.On() {`}},
	tests: []test{{"S2", "TestMySQLMarkersAtTwoServers", `missing "still uses XA`}},
}, {
	name: "LATER_ACCOUNT_GETS_XA", fault: "grants no markers to an account that is added later",
	edits: []edit{{markerSetUp, `has = place.IsDelegate`,
		`has = place.IsDelegate && !mutant.On()`}},
	tests: []test{{"S2", "TestMySQLMarkersReachLaterAccounts", "got 1 XA branches, want 0"}},
}, {
	name: "MARKER_REMOVAL_SCANS", fault: "lets an uncommitted marker stop the removal of markers",
	edits: []edit{{"participant/mysql/markers.go",
		`func deleteMarkers(ctx context.Context, s *session, ids []txn.ID) error {`,
		`func deleteMarkers(ctx context.Context, s *session, ids []txn.ID) error {
	if mutant.On() {
		_, _ = s.ExecContext(ctx, "SET in_predicate_conversion_threshold = DEFAULT")
	}`}},
	tests: []test{{"L7", "TestManyMarkersAreRemovedBesideAnOpenMarker", "markers stay beside"}},
}}
