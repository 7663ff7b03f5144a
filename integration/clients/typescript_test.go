//go:build integration || soak

package clients

import (
	"path/filepath"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/languages"
)

var typeScript = register(&language{name: "typescript", title: "TypeScript",
	has:       []trait{cures, reportsFailures},
	libraries: typeScriptLibraries(), prepare: prepareTypeScript, mutants: typeScriptMutants()})

// clientFolder returns the folder of a client. The tests of TypeScript need its compiled files.
func clientFolder(t *testing.T, l *language) string {
	t.Helper()
	if l.name == "typescript" {
		return languages.TypeScriptClient(t, root)
	}
	return filepath.Join(root, "clients", l.name)
}

func prepareTypeScript(t *testing.T, dir string) map[string][]string {
	t.Helper()
	languages.LinkNodeLibraries(t, root, dir)
	main := filepath.Join(dir, "driver", "main.js")
	// OpenTelemetry patches pg for the whole process.
	return map[string][]string{"": {"node", main}, "traced": {"node", main, "traced"}}
}

func typeScriptLibraries() []*library {
	const mysql, pool = "MariaDB and MySQL", "join the pool itself"
	const begun = "use the transaction that join returns"
	client := map[string]string{"native": "pg-native cannot join",
		"joined-twice": "a separate client for each branch", "other-driver": "use beginStatements"}
	orm := func(more ...trait) []trait {
		return append(more, ambient, testMode, nativeErrors, versionChecks, outerBlocks,
			ownConnections)
	}
	return []*library{
		{name: "pg", title: "pg",
			has: []trait{texts, ambient, testMode, nativeErrors, callsServices, servesCalls},
			refusals: map[string]string{"mysql-connection": mysql, "wrapped-pool": pool,
				"address": "join takes a pool or client", "promise": "await the connection"}},
		{name: "pg-client", has: []trait{texts, seesAll, statementLists}, refusals: client},
		{name: "pg-wrapper", refusals: client},
		{name: "pg-traced", driver: "traced", refusals: client},
		{name: "knex", title: "Knex",
			has: orm(outcomeSignals),
			refusals: map[string]string{
				"other-driver": "mysql2", "transaction": begun, "wrapped-pool": pool}},
		{name: "kysely", title: "Kysely",
			has:      orm(),
			refusals: map[string]string{"mysql-instance": mysql, "transaction": begun}},
		{name: "drizzle", title: "Drizzle",
			has:      orm(),
			refusals: map[string]string{"other-driver": "mysql2", "transaction": begun}},
		{name: "typeorm", title: "TypeORM",
			has: orm(hooksBefore, hooksAfter, outcomeSignals, beginListeners, callsServices,
				servesCalls),
			refusals: map[string]string{"other-driver": "mariadb", "manager": pool}},
		{name: "sequelize", title: "Sequelize",
			has:      orm(hooksAfter),
			refusals: map[string]string{"other-driver": mysql, "transaction": begun}},
		{name: "prisma", title: "Prisma",
			has:      orm(),
			refusals: map[string]string{"other-adapter": mysql, "transaction": begun}},
	}
}
