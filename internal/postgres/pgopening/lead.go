package pgopening

import (
	"slices"
	"strings"

	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
)

// lead describes the statements at the start of some texts that take no snapshot.
type lead struct {
	// locks: one is a LOCK. assignsNumber: its mode is ACCESS EXCLUSIVE.
	locks, assignsNumber bool
	// setsMode: one is a SET TRANSACTION. setsUser: one is a SET SESSION AUTHORIZATION.
	setsMode, setsUser  bool
	shows, hasSavepoint bool
	// begins: one is a redundant BEGIN.
	begins bool
	// hasQuery: a statement that takes the snapshot follows. commits: it may be a COMMIT.
	hasQuery, commits bool
}

// precedesSnapshot reports whether the texts must run before any query of gavel.
func (l lead) precedesSnapshot() bool {
	return !l.hasQuery || (l.locks || l.setsMode) && !l.commits
}

// takesSnapshot reports whether a statement with this first word does.
func takesSnapshot(word string) bool {
	return word != "ROLLBACK" && !slices.Contains(leadWords, word)
}

func isModeName(token string) bool {
	return slices.ContainsFunc(modeNames, func(name string) bool {
		return strings.HasPrefix(token, name)
	})
}

func readLead(texts []string) (l lead) {
	for _, text := range texts {
		for rest := strings.ReplaceAll(text, ";", separator); rest != ""; {
			first, _ := pgbranch.FirstWord(rest)
			l.hasQuery = l.hasQuery || first != "" && takesSnapshot(first)
			if !l.precedesSnapshot() {
				return l // Most texts need no splitting, and some are very long.
			}
			var tokens []string
			if tokens, rest = cutStatement(rest); len(tokens) > 0 {
				l.add(tokens)
			}
		}
	}
	return l
}

// endsTransaction reports whether any statement of the text begins or ends a transaction.
func endsTransaction(text string) bool {
	for rest := strings.ReplaceAll(text, ";", separator); rest != ""; {
		var tokens []string
		if tokens, rest = cutStatement(rest); pgbranch.Controls(strings.Join(tokens, " ")) != "" {
			return true
		}
	}
	return false
}

func (l *lead) add(tokens []string) {
	text := strings.Join(tokens, " ")
	switch first := tokens[0]; {
	case pgbranch.Controls(text) != "" && !slices.Contains(modeWords, first):
		l.hasQuery, l.commits = true, true
	case l.hasQuery || takesSnapshot(first):
		l.hasQuery = true
	case first == "LOCK":
		l.locks = true
		l.assignsNumber = l.assignsNumber || !slices.Contains(tokens, "IN") ||
			strings.Contains(text, " IN ACCESS EXCLUSIVE ")
	case slices.Contains(modeWords, first):
		l.begins = l.begins || first == "BEGIN" || first == "START"
		l.setsMode = l.setsMode || slices.ContainsFunc(tokens, isModeName)
		l.hasQuery = strings.Contains(text, " TRANSACTION SNAPSHOT ")
		l.setsUser = l.setsUser || strings.Contains(text, "AUTHORIZATION")
	case first == "SHOW":
		l.shows = true
	case first == "SAVEPOINT":
		l.hasSavepoint = true
	}
}

// cutStatement returns the tokens of the first statement: words in capitals, and the first byte of
// any other token. A query can be very long, so it gets only two tokens. The text must follow
// standard_conforming_strings.
func cutStatement(text string) (tokens []string, rest string) {
	for {
		word, rest := cutToken(text)
		if word == "" {
			return tokens, rest
		}
		// A literal with many doubled quotes is as many tokens.
		if n := len(tokens); n < 2 || !takesSnapshot(tokens[0]) && word != tokens[n-1] {
			tokens = append(tokens, word)
		}
		text = rest
	}
}
