package helpers

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/gavel-tx/gavel/client/internal/turns"
	"github.com/gavel-tx/gavel/internal/postgres/pglocal"
)

// An attempt is a lock request that does not wait, such as SKIP LOCKED. Its result shows whether
// another connection has the lock. On a shared session it always succeeds, so the session records
// the tables and keys that each helper has locked.

var (
	sourceTable = regexp.MustCompile(
		"(?i)\\b(?:FROM|JOIN|TABLE) (?:ONLY )?(?:[\\w\"`]+\\.)?[\"`]?(\\w+)")
	keyValue = regexp.MustCompile(`'([^']*)'|\$\d+|\b(\d+)`)
)

// keySeparator joins the values of an advisory lock's key.
const keySeparator = "\x00"

// mayTryTable reports whether the statement is an attempt at rows of the table.
func (st *Statement) mayTryTable(table string) bool {
	return st.has(pglocal.Locks) &&
		(st.mentions("nowait") || st.mentions("skip") && st.mentions("locked")) &&
		(table == anyTable || st.mentions(table))
}

// mayTryKey reports whether the statement is an attempt at the advisory lock.
func (st *Statement) mayTryKey(key string) bool {
	if !st.mentions("pg_try_advisory_lock", "pg_try_advisory_xact_lock", "get_lock") {
		return false
	}
	own, held := strings.FieldsFunc(st.findKey(), isKeySeparator),
		strings.FieldsFunc(key, isKeySeparator)
	return isSubset(own, held) || isSubset(held, own)
}

func isKeySeparator(r rune) bool { return string(r) == keySeparator }

func isSubset(values, of []string) bool {
	return !slices.ContainsFunc(values, func(v string) bool { return !slices.Contains(of, v) })
}

// findKey returns the literals and arguments from which the statement may build the key of an
// advisory lock.
func (st *Statement) findKey() string {
	if st.key != nil {
		return *st.key
	}
	var values []string
	for _, match := range keyValue.FindAllStringSubmatch(strings.Join(st.Texts, ";"), -1) {
		values = append(values, match[1]+match[2])
	}
	for _, arg := range slices.Concat(st.Args...) {
		values = append(values, fmt.Sprint(arg))
	}
	hasTimeout := st.mentions("get_lock")
	values = slices.DeleteFunc(values, func(v string) bool {
		return v == "" || hasTimeout && strings.Trim(v, "-0123456789") == ""
	})
	slices.Sort(values)
	st.key = new(strings.Join(slices.Compact(values), keySeparator))
	return *st.key
}

// listLockedTables returns the tables in which the statement may lock rows.
func (st *Statement) listLockedTables() (tables []string) {
	for _, p := range st.parts {
		if p.hidesTable() {
			tables = append(tables, anyTable)
		}
		for _, e := range p.effects {
			if e.Kind == pglocal.Changes {
				tables = append(tables, e.Name)
			}
		}
		if pglocal.HasKind(p.effects, pglocal.Locks) {
			for _, match := range sourceTable.FindAllStringSubmatch(p.Code, -1) {
				tables = append(tables, strings.ToLower(match[1]))
			}
		}
	}
	return tables
}

// recordLocks records the locks that a helper's statement takes or releases.
func (s *Session) recordLocks(st *Statement) {
	from := st.Sender
	if from.Loan == nil {
		return
	}
	if from.Tx != nil {
		for _, table := range st.listLockedTables() {
			s.turns.Take(&st.request, from.Tx.holder,
				turns.Turn{Kind: turns.LockedTable, Name: table})
		}
	}
	switch {
	case slices.Contains(st.effects, pglocal.Effect{Kind: pglocal.Advises, Name: "session"}):
		s.turns.Take(&st.request, from.Loan.holder,
			turns.Turn{Kind: turns.LockedKey, Name: st.findKey()})
	case st.has(pglocal.Advises) && from.Tx != nil:
		s.turns.Take(&st.request, from.Tx.holder,
			turns.Turn{Kind: turns.LockedKey, Name: st.findKey()})
	case st.mentions("pg_advisory_unlock", "pg_advisory_unlock_all", "release_lock",
		"release_all_locks"):
		s.turns.Free(from.Loan.holder, func(t turns.Turn) bool {
			return t.Kind == turns.LockedKey && (t.Name == st.findKey() || st.findKey() == "")
		})
	}
}
