package dev

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/command/setup/initialize"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txlog/vfs"
	"github.com/gavel-tx/gavel/txn"
)

// ownLogName is the directory of the log for the user's databases. It differs from [logName], so
// the log of the sample databases is never opened on other databases.
const ownLogName = "resource-log"

// makeStateDir returns the directory for the logs of this user's runs. A user without a writable
// home, as in many containers, gets a private directory among the temporary files.
func makeStateDir(getenv func(string) string) (string, error) {
	state := getenv("XDG_STATE_HOME")
	if !filepath.IsAbs(state) {
		state = filepath.Join(getenv("HOME"), ".local", "state")
	}
	dir := filepath.Join(state, "gavel", "dev")
	if filepath.IsAbs(dir) && makePrivateDir(dir) == nil {
		return dir, nil
	}
	dir = filepath.Join(os.TempDir(), fmt.Sprint("gavel-state-", os.Geteuid()))
	if err := makePrivateDir(dir); err != nil {
		return "", &exit.Error{Code: exit.Failure, Err: err, Data: "Nothing was changed.",
			What: "there is no directory for the log: " + err.Error(),
			Do:   "Set XDG_STATE_HOME to a directory that you can write."}
	}
	return dir, nil
}

func makePrivateDir(dir string) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	info, err := os.Lstat(dir)
	if err == nil && int(info.Sys().(*syscall.Stat_t).Uid) != os.Geteuid() {
		return fmt.Errorf("%s belongs to another user", dir)
	}
	return err
}

// databasesName is a file next to the log. It has the result of [formatDatabases].
const databasesName = "resources"

// formatDatabases returns a line for each database. The hash of this text names the directory of a
// run, so the next run with the same databases finds the log from any working directory.
func formatDatabases(databases []initialize.DevelopmentDatabase) (text []byte) {
	for _, d := range databases {
		text = fmt.Appendf(text, "  %s at %s\n", d.Name, d.Address)
	}
	return text
}

// suggestRecovery says how to finish the branches of another run's log. It skips unreadable files.
func suggestRecovery(stateDir string, log txn.LogID) string {
	runs, _ := os.ReadDir(stateDir)
	for _, run := range runs {
		dir := filepath.Join(stateDir, run.Name())
		id, _ := readLogID(filepath.Join(dir, ownLogName))
		if text, err := os.ReadFile(filepath.Join(dir, databasesName)); err == nil && id == log {
			return fmt.Sprintf("To finish its transactions, run gavel dev once with --data %s, "+
				"and a --resource for each of these databases:\n%s", shellQuote(dir), text)
		}
	}
	return "To finish its transactions, run gavel dev once with the --resource and --data flags " +
		"of that run. If its log is lost, see `gavel recover --rebuild --help`."
}

// readLogID returns zero if dir has no log.
func readLogID(dir string) (txn.LogID, error) {
	info, err := txlog.Stat(vfs.OS(), dir)
	if errors.Is(err, txlog.ErrNotALog) {
		return 0, nil
	}
	return info.ID, exit.WrapLogError(dir, err)
}

// createLog returns an error that wraps txlog.ErrExists if dir has a log.
func createLog(dir string, newID func() (txn.LogID, error)) (txn.LogID, error) {
	id, err := newID()
	if err != nil {
		return 0, err
	}
	return id, txlog.Init(vfs.OS(), dir, id, txlog.InitOptions{SegmentSize: segmentSize})
}

// discardDir deletes a run's directory. The rename comes first, because the next run would refuse
// a log that was only partly deleted. The caller holds the lock of the state directory.
func discardDir(dir string) error {
	trash := filepath.Join(filepath.Dir(dir), "trash")
	if err := os.RemoveAll(trash); err != nil {
		return err
	}
	if err := os.Rename(dir, trash); err != nil {
		return err
	}
	return os.RemoveAll(trash)
}
