package cycles

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
)

// Outcome is what the client knows of the end of a transaction.
type Outcome uint8

// The outcomes.
const (
	Unknown Outcome = iota
	Committed
	Aborted
)

var outcomes = [...]string{Unknown: "unknown", Committed: "ok", Aborted: "aborted"}

func (o Outcome) String() string { return outcomes[o] }

// Txn is a transaction as its client saw it.
type Txn struct {
	Name    string
	Outcome Outcome
	// Began is a moment before its first operation, and Ended one after its client knew the
	// outcome, by any clock that all clients share. Both are 0 where real time does not matter.
	Began, Ended int64
	Ops          []Op
}

// Op appends Value to a list, or reads the list.
type Op struct {
	// List has the name of the database before a dot: a.x.
	List  string
	Read  bool
	Value int
	// Seen is what a read has returned.
	Seen []int
}

// History has the transactions of a run, in any order. As text it has a line for each:
//
//	T1 ok 10-25 a.x+1 b.y=1,2
//
// These are its name, outcome and time, which can be left out, an append of 1 to a.x, and a read of
// b.y that returned 1 and 2. Lines that start with # are comments.
type History []Txn

func (h History) String() string {
	var b strings.Builder
	for _, t := range h {
		fmt.Fprintln(&b, t)
	}
	return b.String()
}

func (t Txn) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s %s", t.Name, t.Outcome)
	if t.Began != 0 || t.Ended != 0 {
		fmt.Fprintf(&b, " %d-%d", t.Began, t.Ended)
	}
	for _, op := range t.Ops {
		b.WriteString(" " + op.String())
	}
	return b.String()
}

func (op Op) String() string {
	if !op.Read {
		return op.List + "+" + strconv.Itoa(op.Value)
	}
	seen := make([]string, len(op.Seen))
	for i, v := range op.Seen {
		seen[i] = strconv.Itoa(v)
	}
	return op.List + "=" + strings.Join(seen, ",")
}

// Parse reads the text of a history.
func Parse(text string) (History, error) {
	var h History
	n := 0
	for line := range strings.Lines(text) {
		n++
		fields := strings.Fields(line)
		if len(fields) == 0 || strings.HasPrefix(fields[0], "#") {
			continue
		}
		t, err := parseTxn(fields)
		if err != nil {
			return nil, fmt.Errorf("cycles: line %d: %w", n, err)
		}
		h = append(h, t)
	}
	return h, nil
}

func parseTxn(fields []string) (Txn, error) {
	t := Txn{Name: fields[0]}
	if len(fields) < 2 {
		return t, fmt.Errorf("%s has no outcome", t.Name)
	}
	i := slices.Index(outcomes[:], fields[1])
	if i < 0 {
		return t, fmt.Errorf("outcome must be one of %s (got %q)",
			strings.Join(outcomes[:], ", "), fields[1])
	}
	t.Outcome = Outcome(i)
	rest := fields[2:]
	if len(rest) > 0 && !strings.ContainsAny(rest[0], "+=") {
		began, ended, _ := strings.Cut(rest[0], "-")
		var err error
		if t.Began, err = parseTime(began); err != nil {
			return t, err
		}
		if t.Ended, err = parseTime(ended); err != nil {
			return t, err
		}
		rest = rest[1:]
	}
	for _, field := range rest {
		op, err := parseOp(field)
		if err != nil {
			return t, err
		}
		t.Ops = append(t.Ops, op)
	}
	return t, nil
}

func parseTime(s string) (int64, error) {
	n, err := strconv.ParseUint(s, 10, 63)
	if err != nil {
		return 0, fmt.Errorf("time must be two numbers from 0 to %d, as 10-25 (got %q)",
			int64(math.MaxInt64), s)
	}
	return int64(n), nil
}

func parseOp(s string) (Op, error) {
	i := strings.IndexAny(s, "+=")
	if i < 1 {
		return Op{}, fmt.Errorf("operation must be LIST+VALUE or LIST=VALUES (got %q)", s)
	}
	op := Op{List: s[:i], Read: s[i] == '='}
	var values []int
	for v := range strings.SplitSeq(s[i+1:], ",") {
		if op.Read && s[i+1:] == "" {
			break
		}
		n, err := strconv.Atoi(v)
		if err != nil {
			return op, fmt.Errorf("value must be a whole number (got %q)", v)
		}
		values = append(values, n)
	}
	switch {
	case op.Read:
		op.Seen = values
	case len(values) != 1:
		return op, fmt.Errorf("an append must have one value (got %q)", s)
	default:
		op.Value = values[0]
	}
	return op, nil
}
