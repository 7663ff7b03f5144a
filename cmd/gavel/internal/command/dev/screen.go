package dev

import (
	"context"
	_ "embed" // for the texts
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"text/template"
	"time"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/settings"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/keys"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/nextstep"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

//go:embed screen.txt
var screenText string

var screenTemplate = template.Must(template.New("screen").Funcs(template.FuncMap{
	"upper": strings.ToUpper}).Parse(screenText))

// screenData is what the text is filled with.
type screenData struct {
	// GRPC is the address for clients, and Coordinators what listens there.
	GRPC         string
	Coordinators []coordinatorRow
	// Log is the address of the log, if that is in etcd.
	Log string
	// Elsewhere says that clients do not find the coordinator by default. Taken are the addresses
	// that another process has.
	Elsewhere bool
	Taken     []string
	Banks     [2]bank
	Databases []databaseRow
	// KV reports whether the banks are embedded stores. Install says how to get PostgreSQL, if they
	// replace it.
	KV      bool
	Install string
	// First is the first transfer, and Data the directory that is kept, or empty.
	First, Data string
	// Gavel and PSQL are how a shell finds the programs. PSQL is empty if there is none.
	Gavel, PSQL string
	// Code shows a transaction, or the guides. ProgramDir is where the module of the Go program
	// can be written and run; if that is empty, Missing says why.
	Code, ProgramDir, Missing string
	Took                      time.Duration
	Keys                      bool
}

// coordinatorRow is a coordinator in the text.
type coordinatorRow struct{ Title, GRPC, HTTP string }

// databaseRow is a database in the text.
type databaseRow struct{ Name, Description string }

// newScreen returns the values that all set-ups print, for one coordinator.
func (o options) newScreen(grpc, http string) screenData {
	v := screenData{GRPC: grpc, Data: o.data,
		Coordinators: []coordinatorRow{{"coordinator", grpc, http}}}
	for _, a := range []address{o.grpc, o.http} {
		if a.busyAddr != "" {
			v.Taken = append(v.Taken, a.busyAddr)
		}
	}
	return v
}

// printStartScreen makes a first transfer, and prints where everything is and what to do with it.
// Programs that start this one wait for the line that says ready.
func (s *base) printStartScreen(ctx context.Context, v screenData) error {
	for _, b := range s.banks {
		v.Databases = append(v.Databases, databaseRow{b.Name(), b.Describe()})
	}
	v.Banks, v.Code = s.banks, nextstep.Guides
	v.Elsewhere = v.Log == "" && v.GRPC != settings.Defaults().GRPC
	v.Gavel, v.Keys = shellCommand("gavel", s.opts.binary), keys.IsInteractive(s.io)
	if s.opts.fallback {
		v.Install = pghost.HowToInstall()
	}
	if v.KV = s.opts.kv; v.KV {
		v.Code = programExcerpt(kvProgram)
	} else {
		v.PSQL = findPSQL(s.opts.postgres)
	}
	v.ProgramDir, v.Missing = s.opts.suggestProgramDir()
	if !s.reusedData {
		var err error
		if v.First, err = s.runFirstTransfer(ctx); err != nil {
			return err
		}
	}
	v.Took = s.io.Now().Sub(s.begun).Round(100 * time.Millisecond)
	return screenTemplate.Execute(s.io.Out, v)
}

// shellCommand is how a shell finds this program: by its name if the PATH leads to the same file,
// else by its path.
func shellCommand(name, path string) string {
	if found, err := exec.LookPath(name); err == nil {
		a, err1 := os.Stat(found)
		b, err2 := os.Stat(path)
		if err1 == nil && err2 == nil && os.SameFile(a, b) {
			return name
		}
	}
	return shellQuote(path)
}

// findPSQL returns how another terminal finds psql, or "". That terminal may have another PATH:
// make dev adds the PostgreSQL that it has unpacked. So only the system's psql goes by its name.
func findPSQL(inst pghost.Installation) string {
	for _, name := range []string{"psql", filepath.Join(inst.BinDir, "psql")} {
		switch path, err := exec.LookPath(name); {
		case path == "/usr/bin/psql" || path == "/usr/local/bin/psql":
			return "psql"
		case err == nil:
			return shellQuote(path)
		}
	}
	return ""
}

// shellQuote makes a path one word of a shell.
func shellQuote(path string) string {
	if strings.ContainsAny(path, " \t'\"\\$`&;()<>|*?[]#~!") {
		return "'" + strings.ReplaceAll(path, "'", `'\''`) + "'"
	}
	return path
}

// runFirstTransfer shows that it works, and how long it takes an application whose connections are
// open: that is why the money goes there and back once before.
func (s *base) runFirstTransfer(ctx context.Context) (string, error) {
	var took time.Duration
	for _, n := range []int{transferAmount, -transferAmount, transferAmount} {
		begun := s.io.Now()
		if err := s.transfer(ctx, s.conn, n); err != nil {
			return "", err
		}
		took = s.io.Now().Sub(begun)
	}
	alice, err := s.banks[0].balance(ctx)
	if err != nil {
		return "", err
	}
	bob, err := s.banks[1].balance(ctx)
	return fmt.Sprintf("alice@bank_a -> bob@bank_b %d in %s (%d + %d = %d)", transferAmount,
		took.Round(100*time.Microsecond), alice, bob, alice+bob), err
}
