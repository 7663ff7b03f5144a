package dev

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/internal/lab/etcdhost"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

// preflight finds out what would be refused later, while nothing runs.
func (o *options) preflight(ctx context.Context) (err error) {
	if o.binary, err = os.Executable(); err != nil {
		return fmt.Errorf("dev: find the program's own file: %w", err)
	}
	if o.nodes != 1 && o.nodes != clusterSize {
		return exit.Usagef("", "--nodes must be one of 1, %d (got %d)", clusterSize, o.nodes)
	}
	if o.nodes > 1 && o.kv {
		return exit.Usagef("Leave out one of them.",
			"--nodes %d needs PostgreSQL, so it cannot be combined with --kv", clusterSize)
	}
	hasResources := len(o.resources) > 0
	if hasResources && (o.kv || o.nodes > 1) {
		return exit.Usagef("Leave out one of them.",
			"--resource cannot be combined with --kv or --nodes")
	}
	if !hasResources && len(o.applications)+len(o.execute) > 0 {
		return exit.Usagef("For example: gavel dev --resource orders=env:ORDERS_ADMIN "+
			"--application app", "--application and --execute need --resource")
	}
	if err := errors.Join(o.grpc.ensureAvailable(), o.http.ensureAvailable()); err != nil {
		return err
	}
	if hasResources {
		return nil
	}
	if o.nodes > 1 {
		if o.etcd, err = etcdhost.Find(ctx); err != nil {
			return &exit.Error{Code: exit.Unreachable, Err: err, Data: "Nothing was started.",
				What: err.Error(), Do: etcdhost.HowToInstall}
		}
	}
	if err := o.chooseBanks(); err != nil || o.data == "" {
		return err
	}
	if err := o.checkExistingData(); err != nil {
		return err
	}
	// A server of PostgreSQL may run as another user, who must be able to pass.
	if err := os.MkdirAll(o.data, 0o711); err != nil {
		return &exit.Error{Code: exit.Usage, Err: err, What: fmt.Sprintf("--data: %v", err)}
	}
	return nil
}

// Below --data, these paths tell the kinds of banks apart.
const (
	postgresDataPath = "bank_a/data"
	kvDataPath       = "bank_a/kv.db"
)

// chooseBanks looks for PostgreSQL, and falls back to the embedded stores if they will do.
func (o *options) chooseBanks() (err error) {
	if o.kv {
		return nil
	}
	o.postgres, err = o.findPostgres()
	if !errors.Is(err, pghost.ErrNoPostgres) {
		return err
	}
	var needs string
	switch kept, _ := o.hasDataPath(postgresDataPath); { // checkExistingData reports the error
	case o.nodes > 1:
		needs = fmt.Sprint("gavel dev --nodes ", clusterSize)
	case kept:
		needs = "the data in " + o.data
	default:
		o.kv, o.fallback = true, true
		return nil
	}
	return &exit.Error{Code: exit.Unreachable, Err: err, Data: "Nothing was started.",
		What: fmt.Sprintf("%s needs PostgreSQL: %v", needs, err), Do: pghost.HowToInstall()}
}

// checkExistingData refuses data of another set-up. Its log knows other databases, or its databases
// have prepared transactions of another log, which would stay locked.
func (o *options) checkExistingData() error {
	for _, other := range []struct {
		conflicts      bool
		mark, what, do string
	}{
		{!o.kv, kvDataPath, "is that of embedded stores, not of PostgreSQL", "with --kv"},
		{o.kv, postgresDataPath, "is that of PostgreSQL, not of embedded stores", "without --kv"},
		{o.nodes == 1, etcdName, "belongs to gavel dev --nodes 3", "with --nodes 3"},
		{o.nodes > 1, logName, "belongs to gavel dev --nodes 1", "with --nodes 1"},
	} {
		kept, err := o.hasDataPath(other.mark)
		if err != nil {
			return &exit.Error{Code: exit.Usage, Err: err, What: fmt.Sprintf("--data: %v", err)}
		}
		if kept && other.conflicts {
			return &exit.Error{Code: exit.Refused, Data: "Nothing was changed.",
				What: fmt.Sprintf("the data in %s %s", o.data, other.what),
				Do:   "Run it " + other.do + ", or name another directory."}
		}
	}
	return nil
}

// hasDataPath reports whether a path exists below --data.
func (o *options) hasDataPath(path string) (bool, error) {
	if o.data == "" {
		return false, nil
	}
	_, err := os.Stat(filepath.Join(o.data, path))
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}
