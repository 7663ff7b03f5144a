package wire

import (
	"cmp"
	"maps"
	"slices"
)

// Entry explains one word that an error carries.
type Entry struct {
	// Word is the reason of a refused or unanswered call, or the cause of a rollback.
	Word string
	// Rollback tells a cause from a reason. Some words, such as LOG_FULL, are both.
	Rollback bool
	Explanation
}

// Catalogue explains every reason and then every cause, each in the order of their words.
func Catalogue() []Entry {
	all := make([]Entry, 0, len(answers)+len(refusals)+len(rollbacks))
	for word, e := range answers {
		all = append(all, Entry{Word: word, Explanation: e})
	}
	for r, e := range refusals {
		all = append(all, Entry{Word: string(r), Explanation: e})
	}
	slices.SortFunc(all, func(a, b Entry) int { return cmp.Compare(a.Word, b.Word) })
	for _, c := range slices.Sorted(maps.Keys(rollbacks)) {
		e, _ := ExplainCause(c)
		all = append(all, Entry{Word: string(c), Rollback: true, Explanation: e})
	}
	return all
}
