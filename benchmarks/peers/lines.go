package main

import (
	"slices"
	"strings"
)

// The name of a line is a language, followed by the argument of that language's worker.
const (
	atomikos        = "java-atomikos"
	narayana        = "java-narayana"
	narayanaJournal = "java-narayana-journal"
	javaGavel       = "java-gavel"
	javaJTA         = "java-gavel-jta"
	javaSpring      = "java-gavel-spring"
	javaGroup       = "java-gavel-group"
	goGavel         = "go-gavel"
	goDecided       = "go-gavel-decided"
	goPlain         = "go-plain"
	pythonByHand    = "python-by-hand"
	pythonGavel     = "python-gavel"
	nodeByHand      = "node-by-hand"
	nodeGavel       = "node-gavel"
)

// delegateSuffix follows the name of a client's line if the first database is the delegate.
const delegateSuffix = "-delegate"

// load is a column of the report.
type load struct {
	title              string
	callers, databases int
}

var (
	single      = load{"1 caller", 1, 2}
	moderate    = load{"8 callers", 8, 2}
	busy        = load{"32 callers", 32, 2}
	crowded     = load{"256 callers", 256, 2}
	oneDatabase = load{"8 callers, one database", 8, 1}
	apart       = load{"1 caller, hosts apart", 1, 2}
	hotRow      = load{"8 callers, one hot row, hosts apart", 8, 2}
)

// listLocalLoads returns the loads that need no simulated network.
func listLocalLoads() []load { return []load{single, moderate, busy, crowded, oneDatabase} }

// listDistantLoads returns the loads whose hosts are apart.
func listDistantLoads() []load { return []load{apart, hotRow} }

// maxPool limits a worker's connections to each database.
const maxPool = 64

type line struct {
	name        string
	loads       []load
	description string
}

func listLines() []line {
	with := func(more ...load) []load { return append(more, single, busy) }
	common := with(moderate, oneDatabase, apart, hotRow)
	return append([]line{
		{atomikos, common, "Atomikos with its own pool and default settings."},
		{narayana, with(moderate, oneDatabase),
			"Narayana with Agroal and its default store, which has a file for each transaction."},
		{narayanaJournal, with(moderate, crowded, apart, hotRow), "tuned Narayana. Decisions " +
			"share a sync in its journal store, which flushes 4,000 times a second and syncs no " +
			"deletes."},
		{javaGavel, common, "gavel's client with HikariCP."},
		{javaJTA, common, "gavel's JTA manager with HikariCP. The transfer is the same code as " +
			"for Atomikos and Narayana."},
		{javaSpring, common, "gavel's Spring Boot starter, with `TransactionTemplate` and " +
			"`JdbcTemplate`. The other lines run without Spring."},
		{javaGroup, with(moderate, crowded), "`execute` in [a group](../guides/groups.md), with " +
			"an idempotency key. The coordinator runs the SQL, and transfers share a commit."},
		{goGavel, common, "`InTx` with pgx."},
		{pythonByHand, with(oneDatabase), "psycopg and threads. It prepares the branches in " +
			"turn, syncs the decision to a file, and commits them in turn. It has no recovery."},
		{pythonGavel, with(oneDatabase), "gavel's client with psycopg and threads."},
		{nodeByHand, with(oneDatabase),
			"like python-by-hand, with pg. It prepares and commits the branches in parallel."},
		{nodeGavel, with(oneDatabase), "gavel's client with pg."},
	}, listDelegateLines()...)
}

func listDelegateLines() (lines []line) {
	for _, name := range listClients() {
		lines = append(lines, line{name + delegateSuffix, []load{single, busy},
			name + " with the delegate."})
	}
	return lines
}

// listClients returns a line for each language.
func listClients() []string { return []string{goGavel, javaGavel, pythonGavel, nodeGavel} }

func (b *benchmark) selectLines() []line {
	all := listLines()
	if b.isMySQL || b.isMarkers {
		all = listMySQLLines()
	} else if b.isCloud {
		all = listCloudLines()
	}
	return slices.DeleteFunc(all, func(l line) bool { return !b.only.MatchString(l.name) })
}

func (l line) isJava() bool         { return strings.HasPrefix(l.name, "java-") }
func (l line) usesGavel() bool      { return strings.Contains(l.name, "-gavel") }
func (l line) hasDelegate() bool    { return strings.HasSuffix(l.name, delegateSuffix) }
func (l line) hasLoad(ld load) bool { return slices.Contains(l.loads, ld) }

// family is the same for lines that are compared with each other.
func (l line) family() string {
	if strings.HasPrefix(l.name, goGavel) {
		return "java"
	}
	language, _, _ := strings.Cut(l.name, "-")
	return language
}

func (l line) poolSize() int {
	if l.hasLoad(crowded) {
		return maxPool
	}
	return busy.callers
}

// listComparisons returns pairs of a line and its peer.
func listComparisons() [][2]string {
	return append([][2]string{
		{javaJTA, atomikos}, {javaJTA, narayana}, {javaJTA, narayanaJournal},
		{javaGroup, narayanaJournal}, {goGavel, narayanaJournal},
		{pythonGavel, pythonByHand}, {nodeGavel, nodeByHand},
	}, listDelegateComparisons()...)
}

func listDelegateComparisons() (pairs [][2]string) {
	for _, name := range listClients() {
		pairs = append(pairs, [2]string{name + delegateSuffix, name})
	}
	return pairs
}
