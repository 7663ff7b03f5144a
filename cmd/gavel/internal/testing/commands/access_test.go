package commands_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/server/issuer/issuertest"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
)

// TestCheckAsksIssuers: an issuer that does not answer is shown, and is no fault of the file.
func TestCheckAsksIssuers(t *testing.T) {
	t.Parallel()
	p, file := issuertest.Start(t, nil), filepath.Join(t.TempDir(), "access.yaml")
	write := func(audience string) {
		text := fmt.Sprintf("principals:\n  shop: {role: client}\ngroups:\n"+
			"  oidc:sre: {role: operator}\nissuers:\n  - {url: %q, audience: %s}\n",
			p.URL, audience)
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("[gavel, console]")
	clitest.Run(t, "access", "check", file).Want(t, exit.OK, "shop", "oidc:sre  operator",
		p.URL+"  gavel, console  oidc:sub  -       1")
	p.Down.Store(true)
	clitest.Run(t, "access", "check", file).Want(t, exit.OK, "none: "+p.URL+": 503")
	write("''")
	clitest.Run(t, "access", "check", file).Want(t, exit.Usage, "issuer 1: audience must be")
}
