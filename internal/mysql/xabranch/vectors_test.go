package xabranch

import (
	"cmp"
	"encoding/json"
	"os"
	"testing"

	"github.com/gavel-tx/gavel/internal/mysql/branchsql"
)

// vector is an entry of the file that the scanners of all clients share.
type vector struct {
	Text, Effect, Only string
	Ends               bool
}

// loadVectors returns the vectors for "mariadb" or "mysql".
func loadVectors(t *testing.T, server string) (vectors []vector) {
	t.Helper()
	data, err := os.ReadFile("../../../clients/testdata/mysql_statements.json")
	if err != nil {
		t.Fatal(err)
	}
	var file struct{ Statements []vector }
	if err := json.Unmarshal(data, &file); err != nil || len(file.Statements) == 0 {
		t.Fatalf("read %d vectors: %v", len(file.Statements), err)
	}
	for _, v := range file.Statements {
		if cmp.Or(v.Only, server) == server {
			vectors = append(vectors, v)
		}
	}
	return vectors
}

func TestScannerMatchesTheVectors(t *testing.T) {
	for server, version := range map[string]string{"mariadb": "11.8.2-MariaDB", "mysql": "8.4.2"} {
		var place Place
		place.Version = version
		for _, v := range loadVectors(t, server) {
			effect := branchsql.Effects()[place.scanText(v.Text).effect].Name
			if effect != v.Effect {
				t.Errorf("%s: %q has the effect %s, want %s", server, v.Text, effect, v.Effect)
			}
		}
	}
}
