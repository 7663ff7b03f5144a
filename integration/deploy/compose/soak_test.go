//go:build soak

package compose

import (
	"strings"
	"testing"
)

// query returns a script that runs SQL in both databases, through their published ports.
func (tu tutorial) query(sql string) string {
	return tu.exports + `for url in "$BANK_A" "$BANK_B"; do psql "$url" -Atc "` + sql + `"; done`
}

func TestTutorialMovesMoney(t *testing.T) {
	tu, s := readTutorial(t), newStack(t)
	s.up(tutorialFile)
	s.paste(tu.transfer, "OUTCOME_COMMITTED", `"970"`, `"1030"`)
	s.paste(strings.Replace(tu.transfer, "bob", "carol", 1), "ROLLED_BACK")
	s.paste(tu.query("TABLE acct"), "alice|970\nbob|1030\n")
	// A slow disk is a warning, with exit code 1.
	s.paste(strings.TrimSpace(tu.status)+" || test $? = 1", "bank_a: up", "bank_b: up")
	s.paste(tu.exports+`curl -fsSL -H Accept:text/html "$GAVEL_URL" | grep -o bank_b`, "bank_b")

	s.up(tutorialFile)
	s.paste(tu.exports+root+"/examples/curl/transfer.sh alice bob 30", "together they have 2000")

	s.down()
	s.up(tutorialFile)
	s.paste(tu.transfer, "OUTCOME_COMMITTED", `"910"`, `"1090"`)
	s.paste(tu.query("SELECT pg_has_role('gavel', 'teller', 'MEMBER'), "+
		"pg_has_role('gavel', 'bank', 'MEMBER')"), "f|f\nf|f\n")
	s.down()
}
