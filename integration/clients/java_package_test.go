//go:build soak

package clients

import (
	"archive/zip"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/languages"
)

const javaChecks = "ClientChecks SpringChecks"

func TestJavaChecksOnBoot3(t *testing.T) {
	t.Parallel()
	runJavaChecks(t, "boot3", javaChecks)
}

func TestJavaChecksOnBoot4(t *testing.T) {
	t.Parallel()
	runJavaChecks(t, "boot4", javaChecks)
}

func TestJavaWebChecks(t *testing.T) {
	t.Parallel()
	for _, boot := range []string{"boot3", "boot4"} {
		t.Run(boot, func(t *testing.T) {
			runJavaChecks(t, boot+",web", "WebChecks DisconnectChecks")
		})
	}
}

// runJavaChecks runs clients/java/driver/checks: mistakes with the client, and Spring's own rules.
func runJavaChecks(t *testing.T, boot, arguments string) {
	w, home := newWorld(t), filepath.Join(root, "clients", "java")
	b, schema := buildJava(t, home), newName()
	checks := languages.Javac(t, root, append(javaWebClient(t), b.starter),
		home+"/driver/checks", home+"/driver/webchecks")
	_, err := w.admin[bankA].Exec(t.Context(), "CREATE SCHEMA "+schema+" AUTHORIZATION app")
	if err != nil {
		t.Fatal(err)
	}
	out := w.runProgram(t, append(append([]string{"SCHEMA=" + schema},
		b.on(t, boot, checks, home+"/driver/checks/resources")...),
		junit(strings.Fields(arguments)...)...)...)
	logJUnitCount(t, out)
}

// TestJavaPackage runs the unit tests, and builds the packages and an application that depends on
// the starter alone. Maven cannot install from a git URL.
func TestJavaPackage(t *testing.T) {
	t.Parallel()
	dir, home := t.TempDir(), filepath.Join(root, "clients", "java")
	text, err := os.ReadFile(filepath.Join(root, "cmd/gavel/internal/packaging/build/VERSION"))
	if err != nil {
		t.Fatal(err)
	}
	version := strings.TrimSpace(string(text))
	if err := os.CopyFS(dir, os.DirFS(filepath.Join(home, "driver", "user"))); err != nil {
		t.Fatal(err)
	}
	options := "MAVEN_OPTS=" + languages.QuickJVM + " -XX:+UseSerialGC -Dmaven.repo.local=" +
		takeMavenRepository(t)
	languages.Output(t, "env", options, "sh", "-ec", `cp -r "$0" "$0/../testdata" "$1"
		mvn --batch-mode --quiet -f "$1/java" -DforkCount=0 -Dtestdata="$1/testdata" test`,
		home, t.TempDir())
	languages.Output(t, "env", options, filepath.Join(home, "package.sh"), dir)
	languages.Output(t, "tar", "-xf", dir+"/gavel-maven-"+version+".tar.gz", "-C", dir)
	group := filepath.Join(dir, "gavel-maven", "io", "github", "gavel-tx")
	modules := map[string]string{"gavel-client": "io.github.gaveltx",
		"gavel-jta":                 "io.github.gaveltx.jta",
		"gavel-spring-boot-starter": "io.github.gaveltx.spring"}
	for name, module := range modules {
		base := filepath.Join(group, name, version, name+"-"+version)
		expectInJar(t, base+".jar", "META-INF/LICENSE", "META-INF/README.md")
		expectInJar(t, base+"-sources.jar", "io/github/gaveltx")
		expectInJar(t, base+"-javadoc.jar", "index.html")
		described := languages.Output(t, "jar", "--describe-module", "--file", base+".jar")
		if !strings.Contains(described, module+"@") {
			t.Errorf("%s is not the module %s:\n%s", name, module, described)
		}
	}
	languages.Output(t, "env", options, "mvn", "--batch-mode", "--quiet", "-f", dir,
		"-Dgavel.version="+version, "-Dmaven.test.skip", "package", "spring-boot:repackage")
	newWorld(t).expectTransfer(t, exec.CommandContext(t.Context(), "java", languages.QuickJVM,
		"-XX:+UseSerialGC", "-jar", filepath.Join(dir, "target", "bank-1.jar")))
}

// takeMavenRepository locks the tests' local repository, and removes earlier packages from it.
func takeMavenRepository(t *testing.T) string {
	t.Helper()
	languages.JavaLibraries(t, root, "boot3") // This makes the folder.
	build, err := filepath.Abs(filepath.Join(root, "build", "_clients", "java"))
	if err != nil {
		t.Fatal(err)
	}
	lock, err := os.Create(filepath.Join(build, "maven.lock"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { lock.Close() })
	repository := filepath.Join(build, "repository")
	if err = syscall.Flock(int(lock.Fd()), syscall.LOCK_EX); err == nil {
		err = os.RemoveAll(filepath.Join(repository, "io", "github", "gavel-tx"))
	}
	if err != nil {
		t.Fatal(err)
	}
	return repository
}

func expectInJar(t *testing.T, jar string, names ...string) {
	t.Helper()
	archive, err := zip.OpenReader(jar)
	if err != nil {
		t.Fatal(err)
	}
	defer archive.Close()
	for _, name := range names {
		if _, err := fs.Stat(archive, name); err != nil {
			t.Errorf("%s: %v", filepath.Base(jar), err)
		}
	}
}
