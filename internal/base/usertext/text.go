// Package usertext reads what people type and what their editors save: text in the encodings of
// Windows, booleans in words, paths with a ~. Files and flags take the same forms.
package usertext

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// DecodeText is what a text file says. It may be UTF-8, or UTF-16 with a byte-order mark; what is
// returned has no such mark, \n at the end of each line, and plain spaces where a web page had
// no-break ones.
func DecodeText(body []byte) (string, error) {
	text, err := DecodeBOM(body)
	if err != nil {
		return "", err
	}
	if bytes.IndexByte(text, 0) >= 0 {
		return "", errors.New("the file is not text, or is UTF-16 without a byte-order mark: " +
			"save it as UTF-8")
	}
	if good := validUTF8Len(text); good < len(text) {
		return "", fmt.Errorf("line %d contains bytes that are not UTF-8: save the file as UTF-8",
			1+bytes.Count(text[:good], []byte("\n")))
	}
	return strings.NewReplacer("\r\n", "\n", "\r", "\n", "\u00a0", " ").Replace(string(text)), nil
}

// DecodeBOM returns a file that begins with a byte-order mark as UTF-8 without the mark, and any
// other file unchanged. It refuses broken UTF-16, and so also U+FFFD in UTF-16.
func DecodeBOM(body []byte) ([]byte, error) {
	text, _, err := transform.Bytes(unicode.BOMOverride(encoding.Nop.NewDecoder()), body)
	if err != nil {
		return nil, fmt.Errorf("decode the text: %w", err)
	}
	if isConverted := !bytes.HasSuffix(body, text); isConverted &&
		bytes.Contains(text, []byte("\ufffd")) {
		return nil, errors.New("the text has an incomplete UTF-16 character: save it as UTF-8")
	}
	return text, nil
}

// validUTF8Len is the length of what is UTF-8.
func validUTF8Len(text []byte) int {
	n := 0
	for n < len(text) {
		r, size := utf8.DecodeRune(text[n:])
		if r == utf8.RuneError && size == 1 {
			break
		}
		n += size
	}
	return n
}

// invisibleChars are the characters that are neither spaces nor displayed: a byte-order mark
// in the middle of what was two files, and what web pages break lines with.
const invisibleChars = "\ufeff\u200b\u2060"

// quotePairs are pairs that users, and programs that write them, put around a value.
func quotePairs() []string { return []string{`""`, "''", "``", "“”", "‘’", "„“", "«»"} }

// TrimSpace is strings.TrimSpace that also removes invisible characters.
func TrimSpace(text string) string {
	return strings.TrimFunc(text, func(r rune) bool {
		return strings.ContainsRune(invisibleChars, r) || strings.TrimSpace(string(r)) == ""
	})
}

// TrimValue is a single value that was copied, or saved in a file, without what stands around it.
func TrimValue(text string) string {
	text = TrimSpace(text)
	for _, pair := range quotePairs() {
		_, size := utf8.DecodeRuneInString(pair)
		inner, opened := strings.CutPrefix(text, pair[:size])
		if inner, closed := strings.CutSuffix(inner, pair[size:]); opened && closed {
			return TrimSpace(inner)
		}
	}
	return text
}

// ParseBool reads the words of Go, of YAML 1.1 and of PostgreSQL, in any letter case.
func ParseBool(text string) (bool, error) {
	switch strings.ToLower(strings.TrimSpace(text)) {
	case "true", "t", "yes", "y", "on", "1":
		return true, nil
	case "false", "f", "no", "n", "off", "0":
		return false, nil
	}
	return false, errors.New("the value must be true or false")
}
