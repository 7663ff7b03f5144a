package web

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/gavel-tx/gavel/internal/base/usertext"
)

var errEncoding = errors.New("the request must be UTF-8, or UTF-16 with a byte-order mark")

// decodeBody returns a request as valid JSON in UTF-8. Windows programs write a byte-order mark,
// and some write UTF-16.
func decodeBody(body []byte) (text []byte, err error) {
	text, err = usertext.DecodeBOM(body)
	switch {
	case err != nil || !utf8.Valid(text) || slices.Contains(text, 0):
		return nil, errEncoding
	case len(bytes.TrimSpace(text)) == 0:
		return nil, errors.New("the request is empty; send at least {}")
	}
	// The added space distinguishes an error at the last character from a truncated request.
	err = json.Unmarshal(slices.Concat(text, []byte(" ")), new(json.RawMessage))
	if bad, ok := errors.AsType[*json.SyntaxError](err); ok {
		return nil, describeSyntaxError(text, max(int(bad.Offset)-1, 0))
	}
	return text, err
}

// describeSyntaxError says where the text stops being JSON, and what to write there.
func describeSyntaxError(text []byte, offset int) error {
	if offset >= len(text) {
		return errors.New("the JSON ends too early: a quote or a bracket is not closed")
	}
	before := text[:offset]
	advice := `write it as in {"label": "order 7", "resources": ["bank_a", "bank_b"]}, and in a ` +
		`shell put all of it in single quotes`
	switch r, _ := utf8.DecodeRune(text[offset:]); {
	case strings.ContainsRune("“”„‘’«»'", r):
		advice = `put names and texts in straight double quotes, as in "label"`
	case r == '\n' || r == '\r' || r == '\t':
		advice = `close the text with a straight double quote; within it, write \n for a line ` +
			`break and \t for a tab`
	case r == '\u00a0':
		advice = "replace the no-break space with a plain one"
	case r == '/' || r == '#':
		advice = "JSON has no comments"
	case (r == '}' || r == ']') && bytes.HasSuffix(bytes.TrimSpace(before), []byte(",")):
		advice = "remove the comma before the bracket"
	}
	return fmt.Errorf("invalid JSON at line %d, column %d: %s", 1+bytes.Count(before, []byte("\n")),
		1+utf8.RuneCount(before[bytes.LastIndexByte(before, '\n')+1:]), advice)
}
