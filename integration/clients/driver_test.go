//go:build integration || soak

package clients

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/testproc"
)

// language is a client, with the libraries that it supports.
type language struct {
	// name is that of its folder below clients.
	name, title string
	libraries   []*library
	// prepare installs or compiles what the driver needs, with the client in dir, a private copy of
	// its folder. It returns the command line of each driver, by the name that libraries use.
	// It must leave the repository alone, except for build/_clients.
	prepare func(t *testing.T, dir string) map[string][]string
	// mutants has at least one for each behaviour, except those in withoutMutants.
	mutants []mutant
	// has lists the traits of all its libraries.
	has []trait
}

// withOnly returns a copy with the libraries in a list of names.
func (l language) withOnly(names string) *language {
	l.libraries = slices.DeleteFunc(slices.Clone(l.libraries),
		func(l *library) bool { return !l.isIn(names) })
	return &l
}

// library is one way to use a client.
type library struct {
	// name is what the driver calls it. The title is for docs/reference/libraries.md; a
	// library without a title is not listed there.
	name, title string
	// driver names the process that runs it, if the language has several.
	driver string
	has    []trait
	// refusals are variants of a transaction that the client must refuse, with words of the advice.
	refusals map[string]string
}

// trait is something that only some libraries have.
type trait string

const (
	hooksBefore trait = "hooks before commit"
	hooksAfter  trait = "hooks after commit"
	// statementLists is for a bare driver, which also stands for those that cannot join.
	statementLists trait = "statement lists"
	texts          trait = "several statements in one text"
	// seesAll is for a connection that the program passes, if no call can bypass its guard.
	seesAll trait = "a guard that sees every call"
	// joinsLate is for a connection with seesAll that may join after its first statement.
	joinsLate trait = "joins of an open transaction"
	// hiddenCalls is for a connection that the program can use without the client.
	hiddenCalls trait = "calls that bypass the guard"
	// defersWrites is for an ORM that sends a change at the commit, whatever comes before.
	defersWrites trait = "writes at the commit"
	// failsAtErrors is for JPA, which marks the transaction as rollback-only after any error.
	failsAtErrors trait = "no caught errors"
	// plainLeads is for the Maven package. It takes a LOCK TABLE or SET TRANSACTION before the
	// snapshot only in the plain forms, and refuses the others.
	plainLeads trait = "only plain forms before the snapshot"
	// reportsFailures is for a client that calls ReportFailures.
	reportsFailures trait = "failure reports"
	// callsOverGRPC is for a client whose calls do not pass the front.
	callsOverGRPC trait = "calls over gRPC"
)

// These traits are about applications. Each needs more steps in the driver.
const (
	ambient        trait = "a transaction in the context"
	nativeErrors   trait = "errors of the library's classes"
	outcomeSignals trait = "signals of commit and rollback"
	beginListeners trait = "listeners at the begin"
	outerBlocks    trait = "outer transactions of the library"
	testMode       trait = "a mode for the application's tests"
	atomicRequests trait = "a transaction around each view"
	interrupts     trait = "exceptions from signal handlers"
	cures          trait = "advice if PostgreSQL cannot prepare"
	versionChecks  trait = "a minimum version"
	callsServices  trait = "a hook for an HTTP client"
	servesCalls    trait = "a middleware for an HTTP server"
)

func (l *library) can(b behaviour) bool {
	return (b.needs == "" || slices.Contains(l.has, b.needs)) &&
		!slices.Contains(l.has, b.unless) && (b.only == "" || l.isIn(b.only))
}

// isIn reports whether a list of names, separated by spaces, has the library.
func (l *library) isIn(names string) bool { return slices.Contains(strings.Fields(names), l.name) }

// allLanguages has what the files of the languages have registered.
var allLanguages []*language

// register is for a declaration in the file of a language.
func register(l *language) *language {
	for _, library := range l.libraries {
		library.has = slices.Concat(library.has, l.has)
	}
	allLanguages = append(allLanguages, l)
	return l
}

// drivers are the processes of one language. Each starts when it is needed.
type drivers struct {
	t        *testing.T
	language *language
	// edit changes the copy of the client, if it is not nil.
	edit func(t *testing.T, dir string)

	mu       sync.Mutex
	commands map[string][]string
	running  map[string]*testproc.Process
	failed   bool
}

// get returns the process of a library. It ends the calling test if that cannot start.
func (d *drivers) get(t *testing.T, l *library) *testproc.Process {
	t.Helper()
	d.mu.Lock()
	defer d.mu.Unlock()
	if p := d.running[l.driver]; p != nil && !p.Ended() {
		return p
	}
	if d.failed {
		t.Fatal("the driver did not start before")
	}
	d.failed = true
	if d.commands == nil {
		dir := copyClient(t, d.t.TempDir(), d.language)
		if d.edit != nil {
			d.edit(t, dir)
		}
		d.commands, d.running = d.language.prepare(t, dir), map[string]*testproc.Process{}
	}
	env := []string{"JDK_JAVA_OPTIONS=-Djdk.net.hosts.file=" + writeHosts(t, d.t.TempDir())}
	p, err := startProcess(d.t, testproc.Command(env, d.commands[l.driver]...), "listening")
	if err != nil {
		t.Fatal(err)
	}
	d.running[l.driver], d.failed = p, false
	return p
}

// underscoreName is a host name such as Docker Compose creates. Only the JVMs resolve it.
const underscoreName = "gavel_coordinator"

// writeHosts returns the path of a file that replaces a JVM's name service.
func writeHosts(t *testing.T, dir string) string {
	t.Helper()
	file := filepath.Join(dir, "hosts")
	own, err := os.Hostname()
	if err == nil {
		err = os.WriteFile(file, []byte("127.0.0.1 localhost "+own+" "+underscoreName+"\n"), 0o644)
	}
	if err != nil {
		t.Fatal(err)
	}
	return file
}

// copyClient copies the folder of a client below a directory, without installed packages and
// caches, and returns the copy.
func copyClient(t *testing.T, below string, l *language) string {
	t.Helper()
	from, to := clientFolder(t, l), filepath.Join(below, l.name)
	err := filepath.WalkDir(from, func(file string, entry os.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if slices.Contains([]string{"node_modules", "target", "__pycache__"}, entry.Name()) {
			return filepath.SkipDir
		}
		target := to + file[len(from):]
		if entry.IsDir() {
			return os.Mkdir(target, 0o755)
		}
		text, err := os.ReadFile(file)
		if err != nil {
			return err
		}
		return os.WriteFile(target, text, 0o644)
	})
	if err != nil {
		t.Fatal(err)
	}
	return to
}
