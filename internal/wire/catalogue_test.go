package wire

import (
	"go/ast"
	"go/parser"
	"go/token"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// TestCatalogueHasEveryWord: each constant of the source that is a reason or a cause is explained.
func TestCatalogueHasEveryWord(t *testing.T) {
	var words []string
	for _, e := range Catalogue() {
		if e.What == "" || e.Data == "" || e.Do == "" {
			t.Errorf("%s is not explained: %+v", e.Word, e.Explanation)
		}
		words = append(words, e.Word)
	}
	found := 0
	for _, file := range []string{"../../txn/api.go", "reasons.go"} {
		parsed, err := parser.ParseFile(token.NewFileSet(), file, nil, 0)
		if err != nil {
			t.Fatal(err)
		}
		ast.Inspect(parsed, func(n ast.Node) bool {
			spec, ok := n.(*ast.ValueSpec)
			if !ok || len(spec.Values) != 1 {
				return true
			}
			name := spec.Names[0].Name
			literal, ok := spec.Values[0].(*ast.BasicLit)
			if !ok || !strings.HasPrefix(name, "Reason") && !strings.HasPrefix(name, "Cause") {
				return true
			}
			if word, err := strconv.Unquote(literal.Value); err == nil && word != "" {
				found++
				if !slices.Contains(words, word) {
					t.Errorf("%s (%s) is not in the catalogue", word, name)
				}
			}
			return true
		})
	}
	if found != len(words) {
		t.Errorf("the source has %d words, and the catalogue %d", found, len(words))
	}
}
