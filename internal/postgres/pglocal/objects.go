package pglocal

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"github.com/jackc/pgx/v5/pgconn"
)

var clearsTable = compileAtStart(clearPattern)

// Objects follows what ends with a transaction, except for settings: temporary tables, cursors and
// the modes of constraints. It belongs to the goroutine that holds the branch's connection.
type Objects struct {
	// clauses has the ON COMMIT clause of each temporary table that the branch has created.
	clauses map[string]Kind
	// owners has the transaction that uses each table with Drops or Empties, or that has set the
	// modes. The key of the modes is modesKey, and the outer transaction is nil.
	owners map[string]*Tx
	// modes is the code that has set the modes.
	modes string
	// leftovers has the tables with an unknown clause in which a Tx has left rows.
	leftovers map[string]bool
}

const modesKey = ""

// Resolve applies the known clauses to the effects of a text of tx.
func (o *Objects) Resolve(tx *Tx, t *Text, effects []Effect) (resolved []Effect) {
	for _, e := range effects {
		if e.Kind == Fills && o.clauses[e.Name] == Empties {
			e.Kind = Empties
		}
		if e.Kind != Fills || o.clauses[e.Name] == "" {
			resolved = addEffects(resolved, e)
		}
	}
	for table, clause := range o.clauses {
		isTaken := o.owners[table] != nil && o.owners[table] != tx
		if clause == Empties && t.Writes(table) || isTaken && t.Mentions(table) {
			resolved = addEffects(resolved, Effect{clause, table})
		}
	}
	return resolved
}

// Check returns an error if a text of tx would meet the objects of another transaction.
func (o *Objects) Check(tx *Tx, t *Text, effects []Effect) error {
	for _, e := range effects {
		owner, isOwned := o.owners[e.Name]
		switch {
		case !isOwned || owner == tx:
		case e.Kind == Constraints && t.Code != o.modes:
			return fmt.Errorf("SET CONSTRAINTS would change the modes that another open "+
				"transaction has set with %q; end that transaction first", o.modes)
		case e.Kind == Drops || e.Kind == Empties || e.Kind == Keeps:
			return fmt.Errorf("the temporary table %s belongs to another open transaction, with "+
				"which this one shares a session; give the tables different names", e.Name)
		}
	}
	for table := range o.leftovers {
		if t.Mentions(table) && !clearsTable.MatchString(t.Code) {
			return fmt.Errorf("an earlier Tx has left rows in the temporary table %s, whose ON "+
				"COMMIT clause is unknown; repeat its CREATE TEMP TABLE IF NOT EXISTS in each Tx",
				table)
		}
	}
	return nil
}

// HasOtherModes reports whether an inner transaction other than tx has set the constraints' modes.
func (o *Objects) HasOtherModes(tx *Tx) bool {
	return o.owners[modesKey] != nil && o.owners[modesKey] != tx
}

// ClearLeftovers empties the tables that the next text shows to have ON COMMIT DELETE ROWS.
func (o *Objects) ClearLeftovers(ctx context.Context, conn *pgconn.PgConn, effects []Effect) error {
	var due []Effect
	for _, e := range effects {
		if e.Kind == Empties && o.leftovers[e.Name] {
			due = append(due, e)
		}
	}
	return o.runCleanup(ctx, conn, due)
}

// Note records that a text of tx has succeeded.
func (o *Objects) Note(tx *Tx, t *Text, effects []Effect) {
	maps.DeleteFunc(o.leftovers, func(table string, _ bool) bool { return t.Mentions(table) })
	for _, e := range effects {
		if o.clauses == nil {
			o.clauses, o.owners = map[string]Kind{}, map[string]*Tx{}
		}
		switch e.Kind {
		case Drops, Empties, Keeps:
			o.clauses[e.Name] = e.Kind
			delete(o.leftovers, e.Name)
			if e.Kind == Drops || e.Kind == Empties && tx != nil {
				o.owners[e.Name] = tx
			}
		case Constraints:
			if owner, isOwned := o.owners[modesKey]; isOwned && owner != tx {
				continue
			}
			o.owners[modesKey], o.modes = tx, t.Code
		case Cursor, Fills:
		default:
			continue
		}
		if tx != nil && e.Kind != Keeps && !slices.Contains(tx.cleanup, e) {
			tx.cleanup, tx.users[e] = append(tx.cleanup, e), tx.identity
		}
	}
}

// NeedsCleanup reports whether the commit of the transaction must call [Objects.CleanUp].
func (tx *Tx) NeedsCleanup() bool { return len(tx.cleanup) > 0 }

// CleanUp does what the COMMIT of the sender's Tx would do. Constraints are checked with the last
// settings of the Tx. Its last role may lack the permissions for a table, so each table is cleaned
// by the role that has first used it.
func (o *Objects) CleanUp(
	ctx context.Context, conn *pgconn.PgConn, s *Settings, from Sender,
) error {
	wanted := maps.Clone(s.listExpected(from))
	users := []identity{wanted.identity()}
	due := map[identity][]Effect{}
	for _, e := range from.Tx.cleanup {
		user := cmp.Or(from.Tx.users[e], s.base.identity())
		if e.Kind == Cursor || e.Kind == Constraints {
			user = users[0]
		}
		if !slices.Contains(users, user) {
			users = append(users, user)
		}
		if e.Kind != Fills || o.clauses[e.Name] == "" {
			due[user] = append(due[user], e)
		}
	}
	for _, user := range users {
		if due[user] == nil {
			continue
		}
		if s.isTracked(roleName) {
			wanted[userName], wanted[roleName] = user.user, user.role
		}
		if err := s.switchTo(ctx, conn, wanted, true); err != nil {
			return err
		}
		if err := o.runCleanup(ctx, conn, due[user]); err != nil {
			return err
		}
	}
	return nil
}

// Release frees the objects of a transaction that has ended.
func (o *Objects) Release(tx *Tx) {
	for name, owner := range o.owners {
		if owner == tx {
			delete(o.owners, name)
			if o.clauses[name] == Drops {
				delete(o.clauses, name)
			}
		}
	}
}

func (o *Objects) runCleanup(ctx context.Context, conn *pgconn.PgConn, effects []Effect) error {
	if len(effects) == 0 {
		return nil
	}
	pairs := make([][2]string, len(effects))
	for i, e := range effects {
		pairs[i] = [2]string{string(e.Kind), e.Name}
	}
	list, err := json.Marshal(pairs)
	if err != nil {
		return err
	}
	listed, err := send(ctx, conn, bindLiteral(listCleanup, string(list)))
	if err != nil {
		return err
	}
	results, err := send(ctx, conn, listFirstColumn(listed)...)
	for _, table := range listFirstColumn(results) {
		if o.leftovers == nil {
			o.leftovers = map[string]bool{}
		}
		o.leftovers[table] = true
	}
	return err
}

func listFirstColumn(results []*pgconn.Result) (column []string) {
	for _, result := range results {
		for _, row := range result.Rows {
			column = append(column, string(row[0]))
		}
	}
	return column
}
