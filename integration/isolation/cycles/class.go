package cycles

// Class is a kind of anomaly. The first ones follow from single reads, the others from cycles.
type Class uint8

// The classes, the worst first within each group.
const (
	// Garbage: a read shows a value that no transaction appended, or one value twice.
	Garbage Class = iota
	// Order: two reads of a list show orders that exclude each other.
	Order
	// Internal: a transaction does not see its own appends, or sees them too early.
	Internal
	// G1a, aborted read: a read shows what was rolled back.
	G1a
	// G1b, intermediate read: a read shows a list between two appends of one transaction.
	G1b
	// Changed, non-repeatable read: a transaction reads a list twice, and another one has appended
	// to it in between.
	Changed
	// Vanished, observed transaction vanishes: a fractured read in the order of the operations. A
	// transaction sees an append of another one, and a later read lacks its append to another list.
	Vanished
	// Fractured read: a transaction sees a part of what another one did, and only earlier reads
	// lack the rest. This is read skew between two transactions.
	Fractured
	// Stale read: an append is missing although its transaction had ended before the reader began.
	Stale
	// LostUpdate: a transaction reads a list and appends to it, and another one appends in between.
	// If two transactions read the same state and then append, that holds for one of them.
	LostUpdate

	// G0, write cycle: only ww.
	G0
	// G1c, cyclic information flow: ww and wr.
	G1c
	// GSingle, read skew: exactly one rw.
	GSingle
	// G2, anti-dependency cycle: two rw or more.
	G2

	// G0Real to G2Real are cycles that also need an rt. A store may be serializable and have them.
	G0Real
	G1cReal
	GSingleReal
	G2Real

	classes
)

func (c Class) String() string {
	return [...]string{"garbage read", "incompatible order", "internal", "G1a", "G1b",
		"non-repeatable read", "vanished transaction", "fractured read", "stale read",
		"lost update", "G0", "G1c", "G-single", "G2", "G0-realtime", "G1c-realtime",
		"G-single-realtime", "G2-realtime"}[c]
}

// shape is what a cycle of a class is made of.
type shape struct {
	class Class
	// One edge is of the kind by, and the others are of the kinds via.
	by, via kind
	// least is how many rw the cycle has.
	least int
}

var shapes = []shape{
	{class: G0, by: ww, via: ww},
	{class: G1c, by: wr, via: ww | wr},
	{class: GSingle, by: rw, via: ww | wr, least: 1},
	{class: G2, by: rw, via: ww | wr | rw, least: 2},
	{class: G0Real, by: ww, via: ww | rt},
	{class: G1cReal, by: wr, via: ww | wr | rt},
	{class: GSingleReal, by: rw, via: ww | wr | rt, least: 1},
	{class: G2Real, by: rw, via: ww | wr | rw | rt, least: 2},
}
