//go:build integration || soak

package clients

import (
	"math/rand/v2"
	"os"
	"strings"

	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// drawLeads returns seeded starts of a text: settings and comments that hold each other's
// delimiters. PostgreSQL is the oracle for a client's splitter: a wrong split sends half a
// statement, or misses the LOCK TABLE that follows.
func drawLeads() []string {
	random := rand.New(rand.NewPCG(testmain.Seed(), 0))
	leads := make([]string, 3)
	if os.Getenv("GAVEL_FULL") != "" {
		leads = make([]string, 40)
	}
	for i := range leads {
		// A nested comment makes each a rare form.
		leads[i] = "/* /* */ */ "
		for range 8 {
			leads[i] += drawPiece(random)
		}
	}
	return leads
}

// drawPiece returns a comment, or a SET with its semicolon.
func drawPiece(random *rand.Rand) string {
	words := []string{";", "'", `"`, `\`, "--", " /* ", " */ ", "$$", "$y$", "\n", "E", "é",
		"; COMMIT;", "; SELECT 1;"}
	noise := "x"
	for range random.IntN(6) {
		noise += words[random.IntN(len(words))]
	}
	escape := func(pairs ...string) string { return strings.NewReplacer(pairs...).Replace(noise) }
	const set = "SET LOCAL a.b = "
	pieces := []string{
		"-- " + escape("\n", " ") + "\n",
		"/* " + escape("/*", "/* */", "*/", "/**/") + " */",
		set + "'" + escape("'", "''") + "';",
		set + "e'" + escape("'", `\'`, `\`, `\\`) + "';",
		set + `"` + escape(`"`, `""`) + `";`,
		set + "$x$" + noise + " $x$;",
		set + "a$b$c;",
	}
	return pieces[random.IntN(len(pieces))]
}
