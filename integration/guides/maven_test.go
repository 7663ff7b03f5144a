//go:build soak

package guides

import (
	"regexp"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/languages"
)

// TestJavaExamples builds the projects in examples/java against the Maven package, and runs the
// commands of their README. It does the same with the guides' first programs.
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
	const sources = "java/guide/src/main/"
	r.write(sources+"resources/application.yaml", "{{java.md: databases:}}")
	r.write(sources+"java/bank/Bank.java", "{{java.md: public void transfer}}")
	r.write(sources+"java/bank/Main.java", "{{java.md: class Main}}")
	r.write("java/jta/src/main/java/Transfer.java", "{{jta.md: class Transfer}}")
	// The local repository may have an earlier package with the same version.
	languages.Output(t, "env", "-C", r.dir, "CLONE="+r.env["CLONE"], "bash", "-euc", `
		build=$CLONE/build/_clients/java
		exec 9>"$build/maven.lock"; flock 9
		rm -rf "$build/repository/io/github/gavel-tx"
		export MAVEN_OPTS="`+languages.QuickJVM+` -Dmaven.repo.local=$build/repository"
		MAVEN_OPTS+=" -Dmaven.test.skip=true"
		"$CLONE/clients/java/package.sh" .
		cp -r "$CLONE/examples/java" .
		cp java/spring/pom.xml java/guide
		sed s/gavel-client/gavel-jta/ java/jdbc/pom.xml >java/jta/pom.xml
		for project in java/*/; do
			tar -xzf gavel-maven-*.tar.gz -C "$project"
			mvn --batch-mode --quiet -f "$project" package
		done`)
	r.expectAtomic("java -jar java/guide/target/transfer-1.jar", transferred,
		"{{java.md: alice has 940}}")
	r.expectAtomic("cd java/jta; java -cp 'target/*:target/dependency/*' Transfer", transferred,
		"{{jta.md: alice has 940}}")
	for _, row := range rows {
		r.expectAtomic("cd java/"+row[1]+"; "+row[2], transferred, "moved 30 from alice to bob")
	}
}
