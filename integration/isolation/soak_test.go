//go:build soak

package isolation_test

import (
	"cmp"
	"flag"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/internal/testutil/languages"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/internal/testutil/testproc"
)

// root is the root of the module, as seen from this package.
const root = "../.."

var stormCommits = flag.Int("storm.commits", 100_000, "the commits of the long storm")

func TestLevelsWithManyReads(t *testing.T) { checkLevels(t, reads) }

// GAVEL_READS sets the number of reads.
func TestBankWithManyClients(t *testing.T) {
	want, err := strconv.ParseInt(cmp.Or(os.Getenv("GAVEL_READS"), "900"), 10, 64)
	rig.Must(t, err)
	checkSumsUnderFaults(t, bankWriters, bankReaders, want)
}

// TestLongStormIsSerializable has pauses that can outlast the transactions' timeout and the
// coordinator's lease.
func TestLongStormIsSerializable(t *testing.T) {
	clients := append(newGoClients(), buildPythonClient(t), buildTypeScriptClient(t),
		buildJavaClient(t))
	s := &storm{t: t, Rig: startWithStandbys(t), clients: clients, activeLists: 256,
		localShare: 0.5, longestPause: 4 * time.Second}
	s.run(1+*stormCommits/20_000, *stormCommits)
}

func buildPythonClient(t *testing.T) *stormClient {
	python := languages.PythonEnvironment(t, root)
	return &stormClient{name: "Python", workers: 2, namedShare: 1, command: []string{
		"env", "PYTHONPATH=" + languages.PythonClient(t, root, python),
		python, root + "/clients/python/tests/levels/appender.py"}}
}

func buildTypeScriptClient(t *testing.T) *stormClient {
	source, dir := languages.TypeScriptClient(t, root), t.TempDir()
	languages.Output(t, "env", "-C", source, "cp", "-R", "--parents", "package.json", "dist",
		"driver/package.json", "driver/appender.js", dir)
	languages.LinkNodeLibraries(t, root, dir)
	return &stormClient{name: "TypeScript", workers: 2, namedShare: 1,
		command: []string{"node", dir + "/driver/appender.js"}}
}

func buildJavaClient(t *testing.T) *stormClient {
	path := languages.JavaClient(t, root)
	path = append(path, languages.Javac(t, root, path, root+"/clients/java/driver/appender"))
	return &stormClient{name: "Java", workers: 2, namedShare: 1,
		command: append(languages.JVM(path...), "Appender")}
}

func TestSchedulesPassOnEachVersion(t *testing.T) {
	for _, major := range []string{"14", "15", "16", "17", "18"} {
		t.Run(major, func(t *testing.T) {
			bin := filepath.Join(testmain.Tool(t, "postgresql-"+major), "bin")
			testproc.MustRun(t, testproc.Command([]string{"PATH=" + bin + ":" + os.Getenv("PATH")},
				os.Args[0], "-test.run=^Test(Hermitage|Serializable)"))
		})
	}
}
