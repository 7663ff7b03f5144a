// Package guess finds the word that somebody meant who misspelt it.
package guess

import (
	"fmt"
	"strings"

	"github.com/hbollon/go-edlib"
)

// maxDistance bounds how far a word may be from the one that is suggested.
const maxDistance = 3

// Closest is the candidate nearest to word, or "" if none is near. Near means at most a third of
// the letters are wrong, and never more than maxDistance. Capitals are not wrong.
func Closest(word string, candidates []string) string {
	best, least := "", min(maxDistance, (len(word)+2)/3)+1
	for _, c := range candidates {
		d := edlib.OSADamerauLevenshteinDistance(strings.ToLower(word), strings.ToLower(c))
		if d < least {
			best, least = c, d
		}
	}
	return best
}

// DidYouMean is a sentence that suggests the closest candidate, or "".
func DidYouMean(word string, candidates []string) string {
	if c := Closest(word, candidates); c != "" {
		return fmt.Sprintf("Did you mean %q?", c)
	}
	return ""
}
