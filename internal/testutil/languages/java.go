package languages

import (
	"crypto/sha256"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// JVM returns the start of a command for a short program. It spares the processor.
func JVM(classPath ...string) []string {
	return []string{"java", QuickJVM, "-XX:+UseSerialGC", "-XX:-UsePerfData", "-Xmx1g",
		"-XX:+UnlockDiagnosticVMOptions", "-XX:-BytecodeVerificationRemote",
		"-cp", strings.Join(classPath, string(os.PathListSeparator))}
}

// JavaLibraries returns the jars of a profile of clients/java/driver/pom.xml: boot3 or boot4.
func JavaLibraries(t testing.TB, root, profile string) []string {
	t.Helper()
	script := filepath.Join(root, "clients", "java", "driver", "classpath.sh")
	var messages strings.Builder
	cmd := exec.CommandContext(t.Context(), script, profile)
	cmd.Stderr = &messages
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, &messages)
	}
	return filepath.SplitList(string(out))
}

// JavaClient returns the class path of the client for Java, with its libraries.
func JavaClient(t testing.TB, root string) []string {
	t.Helper()
	libraries := JavaLibraries(t, root, "boot3")
	source := filepath.Join(root, "clients", "java", "client", "src", "main")
	return append([]string{Javac(t, root, libraries, source)}, libraries...)
}

// Javac compiles the Java files in some folders, and returns the folder of the classes. That stays
// in build/_clients under a hash of sources and class path, for later calls and other processes.
func Javac(t testing.TB, root string, classPath []string, folders ...string) string {
	t.Helper()
	path := strings.Join(classPath, string(os.PathListSeparator))
	hash, sources := sha256.New(), []string(nil)
	fmt.Fprintln(hash, path)
	for _, folder := range folders {
		err := filepath.WalkDir(folder, func(file string, _ fs.DirEntry, err error) error {
			if err != nil || filepath.Ext(file) != ".java" {
				return err
			}
			text, err := os.ReadFile(file)
			fmt.Fprintf(hash, "%s %x\n", filepath.Base(file), sha256.Sum256(text))
			sources = append(sources, file)
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	cache, err := filepath.Abs(filepath.Join(root, "build", "_clients", "java", "classes"))
	if err == nil {
		err = os.MkdirAll(cache, 0o755)
	}
	if err == nil {
		cache, err = filepath.EvalSymlinks(cache) // Clones that share it get the same class paths.
	}
	if err != nil {
		t.Fatal(err)
	}
	classes := filepath.Join(cache, fmt.Sprintf("%x", hash.Sum(nil)[:10]))
	// scripts/install-tools removes classes that were not used recently.
	if err := os.Chtimes(classes, time.Time{}, time.Now()); err == nil {
		return classes
	}
	partial, err := os.MkdirTemp(cache, "partial")
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(partial)
	Output(t, append([]string{"javac", "-J" + QuickJVM, "-J-XX:+UseSerialGC", "-proc:none",
		"-parameters", "-encoding", "UTF-8", "-d", partial, "-cp", path}, sources...)...)
	// The rename fails if another process was faster.
	if err := os.Rename(partial, classes); err != nil && !os.IsExist(err) {
		t.Fatal(err)
	}
	return classes
}
