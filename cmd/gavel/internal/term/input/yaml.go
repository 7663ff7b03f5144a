package input

import (
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/goccy/go-yaml/ast"
	"github.com/goccy/go-yaml/lexer"
	"github.com/goccy/go-yaml/parser"
	"github.com/goccy/go-yaml/token"
)

// LineError is a fault at a line of a file. It repeats nothing that the file says.
type LineError struct {
	// Line counts from 1.
	Line    int
	Message string
}

func (e *LineError) Error() string { return fmt.Sprintf("line %d: %s", e.Line, e.Message) }

// ParseYAML returns the only document of a text, or nil if the text is empty. Curly quotes around a
// key or a value count as quotes: for YAML they would be a part of it. The error is a [LineError],
// or one of the parser, which can repeat the text.
func ParseYAML(text string) (ast.Node, error) {
	tokens := lexer.Tokenize(text)
	if err := checkNesting(tokens); err != nil {
		return nil, err
	}
	file, err := parser.Parse(tokens, 0)
	if err != nil {
		return nil, err
	}
	var body ast.Node
	for _, doc := range file.Docs {
		switch {
		case doc.Body == nil || doc.Body.Type() == ast.DirectiveType:
		case body == nil:
			body = doc.Body
		default:
			return nil, &LineError{doc.Body.GetToken().Position.Line,
				"a second YAML document begins here: remove the --- above it"}
		}
	}
	if body == nil {
		return nil, nil
	}
	if err := checkAliases(body); err != nil {
		return nil, err
	}
	var quotes quoteRemover
	ast.Walk(&quotes, body)
	return body, quotes.err
}

// openingQuotes and closingQuotes are those that word processors and web pages put in place of
// straight ones, in any language.
const openingQuotes, closingQuotes = "“”„‘’‚«»", "“”‘’«»"

// quoteRemover takes the curly quotes off the scalars that have no straight ones.
type quoteRemover struct{ err error }

func (r *quoteRemover) Visit(node ast.Node) ast.Visitor {
	if _, isBlock := node.(*ast.LiteralNode); isBlock || r.err != nil {
		return nil
	}
	scalar, ok := node.(*ast.StringNode)
	if !ok || scalar.Token.Type != token.StringType {
		return r
	}
	first, size := utf8.DecodeRuneInString(scalar.Value)
	if !strings.ContainsRune(openingQuotes, first) {
		return r
	}
	inner := scalar.Value[size:]
	last, size := utf8.DecodeLastRuneInString(inner)
	if !strings.ContainsRune(closingQuotes, last) {
		// The parser has cut the value at a comma, a colon or a #.
		r.err = &LineError{scalar.Token.Position.Line,
			`the value begins with a curly quote: write straight quotes, as in "value"`}
		return nil
	}
	scalar.Value = inner[:len(inner)-size]
	scalar.Token.Value = scalar.Value
	return r
}
