//go:build integration || soak

package clients

import (
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/languages"
)

const (
	javaDrivers = "use MySQL Connector/J or MariaDB Connector/J"
	// oneOfEachStarter has a library for each way to use the starter.
	oneOfEachStarter = "template-boot4 jpa-boot4"
)

var javaLanguage = register(&language{
	name: "java", title: "Java", prepare: prepareJava, mutants: javaMutants(),
	has: []trait{cures, takesJDBC},
	libraries: []*library{
		{name: "jdbc", title: "JDBC with HikariCP", driver: "boot4",
			has: []trait{plainLeads, reportsFailures},
			refusals: map[string]string{
				"MySQL": javaDrivers, "MariaDB": javaDrivers, "H2": "use pgjdbc",
				"one-connection":    "use one connection for each resource",
				"second-connection": "use the connection that the first join returned",
				"inner-transaction": "in a transaction already",
			}},
		{name: "bare-jdbc", driver: "boot3", has: []trait{texts, plainLeads, hiddenCalls},
			refusals: map[string]string{"one-connection": "use one connection for each resource"}},
		javaTemplate("boot3"), javaTemplate("boot4"), javaJPA("boot3"), javaJPA("boot4"),
	},
})

func javaTemplate(boot string) *library {
	return &library{name: "template-" + boot, title: "JdbcTemplate on Spring Boot", driver: boot,
		has:      []trait{hooksBefore, hooksAfter, plainLeads},
		refusals: map[string]string{"other-data-source": "name it in gavel.databases"}}
}

// javaJPA also has RestClient and Spring MVC.
func javaJPA(boot string) *library {
	return &library{name: "jpa-" + boot, title: "Spring Data JPA on Spring Boot", driver: boot,
		has: []trait{hooksBefore, hooksAfter, plainLeads, defersWrites, failsAtErrors,
			callsServices, servesCalls},
		refusals: map[string]string{"lock-inside": "take the lock first",
			"inner-transaction": "in a transaction already"}}
}

// starterReports checks failure reports through Spring, at any database product.
func starterReports(c *trial) {
	g := &reportRecorder{c: c, totals: reportTotals{}}
	c.useGateway(g.serve)
	c.settings.Registered = true
	url := c.startService()
	for _, tx := range []step{
		single(ignore(nested(bankA, refuseWith(bankA, "23505"))), fail),
		single(refuseWith(bankA, "40001")).withRetries(2),
		single(add(bankA, c.account, -1_000_000)), // With JPA, the flush at the commit fails.
		single(request(url, refuseWith(bankB, "40001"))),
		single(request(url, refuseWith(bankB, "23505"))),
	} {
		c.expect(c.attemptOnly(tx), "a failing transaction", rolledBack...)
	}
	// A call of a service begins a transaction at the coordinator. So does one MariaDB with XA and
	// a binary log, because one phase is unsafe there.
	want := reportTotals{"bank_a 40001": 1, "bank_a 23514": 1, "bank_b 23505": 1,
		"bank_b 23505 begun": 1}
	if a := c.mysql[bankA]; a != nil && !c.hasMarkers && productOf(a) == "mariadb" &&
		c.hasBinlog(bankA) {
		want["bank_a 40001 begun"], want["bank_a 23514 begun"] = 1, 1
	}
	g.expectTotals("bank_b 23505", want)
}

// javaBuild is the class path of the compiled client, starter and driver, without libraries.
type javaBuild struct{ client, starter, driver, resources string }

// buildJava compiles against the oldest libraries, as the packages are. Each part is compiled
// against the repository's other parts, so a mutant costs one compilation.
func buildJava(t *testing.T, dir string) javaBuild {
	t.Helper()
	home := filepath.Join(root, "clients", "java")
	boot3 := languages.JavaLibraries(t, root, "boot3")
	client := javaWebClient(t)
	starter := func(dir string) string {
		return languages.Javac(t, root, client, dir+"/jta/src/main", dir+"/starter/src/main")
	}
	return javaBuild{
		client:    languages.Javac(t, root, boot3, dir+"/client/src/main"),
		starter:   starter(dir),
		resources: dir + "/starter/src/main/resources:" + dir + "/jta/src/main/resources",
		driver: languages.Javac(t, root, append([]string{starter(home)}, client...),
			home+"/driver/core", home+"/driver/client", home+"/driver/spring"),
	}
}

// javaWebClient returns the class path of the client, with all optional libraries of the starter.
func javaWebClient(t *testing.T) []string {
	t.Helper()
	return append(languages.JavaClient(t, root),
		languages.JavaLibraries(t, root, "boot3,jta,web")...)
}

// on returns the start of a command that runs a class with the libraries of a profile.
func (b javaBuild) on(t *testing.T, profile string, more ...string) []string {
	t.Helper()
	return languages.JVM(slices.Concat([]string{b.client, b.starter, b.resources, b.driver},
		more, languages.JavaLibraries(t, root, profile))...)
}

// junitFailed matches the end of a failed test's line. A slow test has its duration there.
const junitFailed = `\(\)(?: \d+ ms)? \[X]`

func logJUnitCount(t *testing.T, out string) {
	t.Helper()
	t.Log(regexp.MustCompile(`\d+ tests successful`).FindString(out))
}

// junit returns the arguments of a JVM that runs test classes. A class without a dot is in the
// package checks, and a leading dot means no package. A leading dash marks an option of the JVM.
func junit(arguments ...string) []string {
	var options, classes []string
	for _, argument := range arguments {
		switch {
		case strings.HasPrefix(argument, "-"):
			options = append(options, argument)
		case strings.Contains(argument, "."):
			classes = append(classes, "--select-class="+strings.TrimPrefix(argument, "."))
		default:
			classes = append(classes, "--select-class=checks."+argument)
		}
	}
	return slices.Concat(options, []string{"org.junit.platform.console.ConsoleLauncher", "execute",
		"--fail-if-no-tests", "--disable-banner", "--disable-ansi-colors", "--details-theme=ascii",
		"--include-classname=.*"}, classes) // The default filter hides nested classes.
}

func prepareJava(t *testing.T, dir string) map[string][]string {
	b := buildJava(t, dir)
	commands := map[string][]string{}
	for _, boot := range []string{"boot3", "boot4"} {
		commands[boot] = append(b.on(t, boot+",web"), "driver.Main", "jdbc=driver.JdbcLibrary",
			"bare-jdbc=driver.BareLibrary", "template-"+boot+"=driver.jdbc.TemplateLibrary",
			"jpa-"+boot+"=driver.jpa.JpaLibrary")
	}
	return commands
}
