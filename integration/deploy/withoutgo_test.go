//go:build soak

package deploy

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// language describes the project of one section in docs/operations/install.md. Its commands run
// after the section's commands.
type language struct {
	heading string
	isJDBC  bool
	// printLog prints the package manager's log, if its output does not list the requests.
	printLog string
	// request matches a request to a registry, and captures the URL. One request is for the driver.
	request, driver string
	// printNotices prints the licences in the binary's package, and uninstall removes that package.
	printNotices, uninstall string
	// hold starts the program in testdata/hold.
	hold string
}

var manualLanguages = []language{{
	heading: "Python", printLog: `cat "$PIP_LOG"`,
	request: `Getting page (http\S+)`, driver: "/psycopg/",
	printNotices: ".venv/bin/gavel version; cat .venv/lib/*/*/gavel_tx_bin-*/licenses/*",
	uninstall:    ".venv/bin/pip uninstall --yes gavel-tx-bin",
	hold:         "exec .venv/bin/python hold.py",
}, {
	heading: "Node.js", printLog: "cat ~/.npm/_logs/*",
	request: `http fetch \w+ \d+ (http\S+)`, driver: "/pg",
	printNotices: "node_modules/.bin/gavel version; cat node_modules/@gavel-tx/bin-*/[LN]*",
	uninstall:    "rm -r node_modules/@gavel-tx/bin-*",
	hold:         "exec node hold.mjs",
}, {
	heading: "Java", isJDBC: true,
	request: `Downloading from \S+ (http\S+)`, driver: "/postgresql/",
	printNotices: "jar -xf gavel-maven/io/github/*/gavel-bin/*/*.jar META-INF; cat META-INF/*",
	uninstall:    "rm -r ~/.m2/repository/io/github/gavel-tx/gavel-bin",
	hold:         `exec java -cp "$(find ~/.m2 -name 'gavel-*.jar' | paste -sd:)" Hold.java`,
}}

// checkWithoutGo follows the manual for each language. The drivers come from the real registries.
func checkWithoutGo(t *testing.T, packages string) {
	for _, l := range manualLanguages {
		t.Run(l.heading, func(t *testing.T) {
			t.Parallel()
			p, b := newProject(t), startServers(t, "CREATE ROLE app")
			p.useBanks(t, b, l.isJDBC)
			p.dropRoot(t)
			p.run(t, `test "$(id -u)" != 0; ! command -v go`)
			must(t, os.CopyFS(filepath.Join(p.home, "packages"), os.DirFS(packages)))
			pins := readFile(t, "clients/python/tests/requirements.txt")
			must(t, os.WriteFile(filepath.Join(p.home, "pins.txt"), []byte(pins), 0o644))
			p.env = append(p.env, "PACKAGES="+p.home+"/packages", "PIP_LOG="+p.home+"/pip.log",
				"PIP_CONSTRAINT="+p.home+"/pins.txt")

			output := l.followManual(t, p)
			wantText(t, output, "committed\n")
			wantTransferInTable(t, "demo", b)
			l.checkRequests(t, output+p.run(t, l.printLog))
			wantText(t, p.run(t, l.printNotices), readFile(t, "LICENSE"),
				"==== github.com/jackc/pgx/v5@")
			l.checkLifecycle(t, p, b)
		})
	}
}

func (l language) followManual(t *testing.T, p *project) (output string) {
	t.Helper()
	text, blocks := readSection(t, "docs/operations/install.md", l.heading)
	commands := strings.Join(blocks, "")
	if strings.Count(commands, "\n") > 3 || strings.ContainsAny(commands, ";&|(`") {
		t.Errorf("the manual needs more than three commands:\n%s", commands)
	}
	p.saveFiles(t, text)
	return p.run(t, commands)
}

// checkRequests fails if a registry was asked about gavel. An audit by npm sends all package names.
func (l language) checkRequests(t *testing.T, log string) {
	t.Helper()
	var urls []string
	for _, match := range regexp.MustCompile(l.request).FindAllStringSubmatch(log, -1) {
		urls = append(urls, match[1])
		if strings.Contains(match[1], "gavel") || strings.Contains(match[1], "/npm/v1/security/") {
			t.Errorf("the installation requested %s", match[1])
		}
	}
	wantText(t, strings.Join(urls, "\n"), l.driver)
}

func wantText(t *testing.T, output string, texts ...string) {
	t.Helper()
	for _, text := range texts {
		if !strings.Contains(output, text) {
			t.Errorf("%.100q is missing in:\n%s", text, output)
		}
	}
}
