package rig

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/txlog/vfs"
	"github.com/gavel-tx/gavel/txn"
)

// Audit waits until the ledger's transfers are finished. It then compares their answers with the
// rows, the outcomes and the log, checks the server logs for errors, and starts a new round. No
// transfer may be running, and at least one must have requested its commit. A test that expects
// errors removes them with [Process.TakeAlarms].
func (r *Rig) Audit(ctx context.Context, c Coordinator) error {
	if r.hasRunningLoad() {
		return errors.New("a load is running; call Load.Stop before Audit")
	}
	transfers := r.Ledger.Transfers()
	if !slices.ContainsFunc(transfers, func(t Transfer) bool { return t.Requested != 0 }) {
		return fmt.Errorf("no transfer has requested its commit; last error: %s",
			r.Ledger.findLastError())
	}
	if err := AwaitOutcomes(ctx, c, transfers); err != nil {
		return err
	}
	if err := r.AwaitNothingPrepared(ctx); err != nil {
		return err
	}
	if err := r.AwaitNoProbes(ctx); err != nil {
		return err
	}
	state, err := r.ReadState(ctx, transfers)
	if err != nil {
		return err
	}
	r.Ledger.StartRound(r.Ledger.NextNumber())
	return state.Err()
}

// AwaitOutcomes sets the Outcome of each transfer. The transaction of a dead client is undecided
// until its timeout.
func AwaitOutcomes(ctx context.Context, c Coordinator, transfers []Transfer) error {
	for i, t := range transfers {
		if t.ID.IsZero() {
			continue
		}
		var refusal error
		err := retry(ctx, "the outcome of "+t.ID.String(), func(ctx context.Context) error {
			result, err := c.Outcome(ctx, t.ID)
			transfers[i].Outcome = result.Outcome
			if err != nil && !errors.Is(err, txn.ErrUnknown) {
				refusal, err = fmt.Errorf("read the outcome of %s: %w", t.ID, err), nil
			} else if err == nil && result.Outcome == txn.OutcomeUnknown {
				err = txn.ErrUnknown
			}
			return err
		})
		if err = errors.Join(err, refusal); err != nil {
			return err
		}
	}
	return nil
}

// ListPrepared returns the prepared names of all databases.
func (r *Rig) ListPrepared(ctx context.Context) (all []string, err error) {
	for _, d := range r.Databases {
		names, err := d.ListPrepared(ctx)
		if err != nil {
			return nil, fmt.Errorf("list the prepared branches at %s: %w", d.Name, err)
		}
		all = append(all, names...)
	}
	return all, nil
}

// AwaitNothingPrepared waits until no branch is prepared, or about to be prepared.
func (r *Rig) AwaitNothingPrepared(ctx context.Context, except ...string) error {
	return retry(ctx, "the end of all branches", func(ctx context.Context) error {
		for _, d := range r.Databases {
			if isWriting, err := d.IsWriting(ctx); err != nil || isWriting {
				return errors.Join(fmt.Errorf("a session at %s may still prepare", d.Name), err)
			}
		}
		names, err := r.ListPrepared(ctx)
		names = slices.DeleteFunc(names, func(n string) bool { return slices.Contains(except, n) })
		if len(names) > 0 {
			return fmt.Errorf("%s: %v", PreparedRemains, names)
		}
		return err
	})
}

// AwaitNoProbes waits until no PostgreSQL database has a probe, which [Database.ListPrepared]
// omits. A running coordinator must roll back the probes of killed processes.
func (r *Rig) AwaitNoProbes(ctx context.Context) error {
	return retry(ctx, "the end of all probes", func(ctx context.Context) error {
		for _, d := range r.Databases {
			if d.MariaDB != nil {
				continue
			}
			names, err := QueryColumn[string](ctx, d, `SELECT gid FROM pg_prepared_xacts
				WHERE database = current_database() AND gid LIKE 'gavelprobe.%'`)
			if err != nil || len(names) > 0 {
				return errors.Join(fmt.Errorf("%s has the probes %v", d.Name, names), err)
			}
		}
		return nil
	})
}

// IsWriting reports whether an application's session at PostgreSQL is running a statement of a
// transaction that writes. A PREPARE that is queued after it runs even if the client is gone.
func (d *Database) IsWriting(ctx context.Context) (bool, error) {
	if d.MariaDB != nil {
		return false, nil
	}
	return QueryValue[bool](ctx, d, `SELECT count(*) > 0 FROM pg_stat_activity WHERE usename = $1
		AND state = 'active' AND datname = current_database() AND backend_xid IS NOT NULL`, AppRole)
}

// ReadState reads the state for transfers that have their Outcome, without waiting. It consumes the
// alarms of all processes.
func (r *Rig) ReadState(ctx context.Context, transfers []Transfer) (s *State, err error) {
	s = &State{Transfers: slices.Clone(transfers)}
	if s.Prepared, err = r.ListPrepared(ctx); err != nil {
		return nil, err
	}
	for _, d := range r.Databases {
		contents, err := d.readContents(ctx, r.Ledger.First())
		if err != nil {
			return nil, err
		}
		s.Resources = append(s.Resources, contents)
	}
	s.AssignRows(nil)
	for _, p := range r.Processes() {
		alarms, err := p.TakeAlarms()
		if err != nil {
			return nil, err
		}
		s.Alarms = append(s.Alarms, alarms...)
	}
	return s, r.readDecisions(s.Transfers)
}

func (d *Database) readContents(ctx context.Context, first int64) (Contents, error) {
	rows, rowsErr := queryRows(ctx, d, func(row *Row) []any { return []any{&row.N, &row.Amount} },
		fmt.Sprint("SELECT n, amount FROM ledger WHERE n >= ", first))
	balance, balanceErr := QueryValue[int64](ctx, d, SumSQL)
	sum, sumErr := QueryValue[int64](ctx, d, "SELECT coalesce(sum(amount), 0) FROM ledger")
	return Contents{d.Name, rows, balance - Accounts*Balance, sum},
		errors.Join(rowsErr, balanceErr, sumErr)
}

// readDecisions reads a log in a directory while its coordinator runs. For a shared log it relies
// on the coordinator's outcomes.
func (r *Rig) readDecisions(transfers []Transfer) error {
	for i, t := range transfers {
		transfers[i].IsCommittedInLog = t.Outcome == txn.OutcomeCommitted
	}
	if r.config.Log != LogInDirectory {
		return nil
	}
	state, _, err := coordinator.ReadState(vfs.OS(), r.Log)
	if err != nil {
		return fmt.Errorf("read the log: %w", err)
	}
	for i, t := range transfers {
		transfers[i].IsCommittedInLog = state.Committed(t.ID)
	}
	return nil
}
