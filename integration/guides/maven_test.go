//go:build soak

package guides

import (
	"regexp"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/languages"
)

// TestJavaExamples builds the projects in examples/java against the Maven package, and runs the
// commands of their README.
func TestJavaExamples(t *testing.T) {
	t.Parallel()
	rows := regexp.MustCompile(`(?m)^\| \[(\w+)\].*`+"`(java .*)`").FindAllStringSubmatch(
		readSource(t, "examples/java/README.md"), -1)
	if len(rows) != 2 {
		t.Fatalf("the README must have 2 commands (got %q)", rows)
	}
	r := startDev(t)
	r.setJDBCAddresses()
	languages.JavaLibraries(t, root, "boot3") // This creates the tests' local repository.
	r.env["JAVA_TOOL_OPTIONS"] = languages.QuickJVM + " -XX:+UseSerialGC"
	// The local repository may have an earlier package with the same version.
	languages.Output(t, "env", "-C", r.dir, "CLONE="+r.env["CLONE"], "bash", "-euc", `
		build=$CLONE/build/_clients/java
		exec 9>"$build/maven.lock"; flock 9
		rm -rf "$build/repository/io/github/gavel-tx"
		export MAVEN_OPTS="`+languages.QuickJVM+` -Dmaven.repo.local=$build/repository"
		MAVEN_OPTS+=" -Dmaven.test.skip=true"
		"$CLONE/clients/java/package.sh" .
		cp -r "$CLONE/examples/java" .
		for project in java/*/; do
			tar -xzf gavel-maven-*.tar.gz -C "$project"
			mvn --batch-mode --quiet -f "$project" package
		done`)
	for _, row := range rows {
		r.expectAtomic("cd java/"+row[1]+"; "+row[2], transferred, "moved 30 from alice to bob")
	}
}
