//go:build integration || soak

package clients

import (
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/testproc"
)

// These traits select the programs that a library of helpers can run.
const (
	hasBeginEvents   trait = "an event at the begin of a transaction"
	hasConnections   trait = "connections without a transaction"
	hasAcquireEvents trait = "events when a connection is taken and released"
	hasConcurrency   trait = "concurrent helpers"
	hasMySQL         trait = "helpers at MySQL"
	isUnreleased     trait = "helpers that 0.8.0 lacks"
	// A library with lacksTaskContext cannot tell that a task was started inside a helper. Such a
	// task waits for the helper's turns, so gavel may refuse the program.
	lacksTaskContext trait = "no context that shows the helper around a task"
)

// helperLanguage is a client with its driver for programs of helpers.
type helperLanguage struct {
	name      string
	libraries []helperLibrary
	// command returns the command line of a library's driver. The driver's source is in this
	// checkout, and its client is in the checkout whose root is tree.
	command func(t *testing.T, tree, library string) []string
}

type helperLibrary struct {
	name string
	has  []trait
}

func (l helperLibrary) can(needed trait) bool {
	return needed == "" || slices.Contains(l.has, needed)
}

var helperLanguages []*helperLanguage

// registerHelpers is for a declaration in the file of a language.
func registerHelpers(l *helperLanguage) *helperLanguage {
	helperLanguages = append(helperLanguages, l)
	return l
}

// helperDrivers starts one process for each distinct command line. They end with the test t.
type helperDrivers struct {
	t    *testing.T
	tree string

	mu      sync.Mutex
	running map[string]*testproc.Process
}

func (d *helperDrivers) get(t *testing.T, l *helperLanguage, library string) *testproc.Process {
	t.Helper()
	d.mu.Lock()
	defer d.mu.Unlock()
	command := l.command(d.t, d.tree, library)
	key := strings.Join(command, " ")
	if d.running[key] == nil {
		p, err := startProcess(d.t, testproc.Command(nil, command...), "listening")
		if err != nil {
			t.Fatal(err)
		}
		d.running[key] = p
	}
	return d.running[key]
}
