// Package cycles finds out which isolation a store has really given, from what its clients did and
// saw. The method is that of Elle (https://github.com/jepsen-io/elle), and the names of the
// anomalies are the ones that Elle uses, except for [Vanished].
//
// Transactions append to lists and read them. No value is appended to a list twice, so a list shows
// who wrote it, and in which order:
//
//	T1 ok a.x+1 b.y+2
//	T2 ok a.x=1 b.y=         sees the first append of T1, and not the second
//
// From that follow the edges of a graph. Each says that one transaction comes before another:
//
//	ww   it appended to the same list before
//	wr   its append was seen
//	rw   it read the list without an append of the other
//	rt   it had ended before the other began
//
// A store that runs one transaction after the other makes no cycle. What a cycle consists of says
// which anomaly it is ([Class]). Others need no cycle, such as a read of what was rolled back.
//
// A transaction whose outcome is unknown counts as committed once a committed one has seen an
// append of it, and as nothing before that.
//
// The graph has a few edges for each operation, and time its own nodes ([graph.clock]), so memory
// and time grow with the history. [History] says how to write one as text.
package cycles
