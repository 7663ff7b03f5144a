package txn

import (
	"unicode"
	"unicode/utf8"
)

// IsPrintable reports whether a character is allowed in a label, a reason or a name that operators
// read. Such a character is displayed unchanged.
//
// Printable characters are the characters of any script, all spaces, and the invisible characters
// that words and emoji need. Terminal controls, line breaks, direction marks and other invisible
// characters are not printable. A character that is newer than Go's tables is printable, unless
// Unicode has reserved its code point for an invisible character.
//
// Only requests are checked. A log is replayed regardless of its texts.
func IsPrintable(r rune) bool {
	const (
		nonJoiner, joiner = '\u200c', '\u200d'
		vowelSeparator    = '\u180e'                   // of Mongolian
		firstTag, lastTag = '\U000e0020', '\U000e007f' // of flags such as Scotland's
	)
	switch {
	case unicode.IsGraphic(r), r == nonJoiner, r == joiner, r == vowelSeparator,
		firstTag <= r && r <= lastTag, unicode.Is(unicode.Prepended_Concatenation_Mark, r):
		return true
	}
	return utf8.ValidRune(r) && !unicode.In(r, unicode.Cc, unicode.Cf, unicode.Zl, unicode.Zp,
		unicode.Noncharacter_Code_Point, unicode.Other_Default_Ignorable_Code_Point)
}
