//go:build soak

package deploy

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/gavel-tx/gavel/internal/base/subprocess"
	"github.com/gavel-tx/gavel/internal/testutil/languages"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/internal/testutil/testproc"
)

// nobody is the user and group ID that root drops to.
const nobody = 65534

// project is an application's folder, in a new home directory.
type project struct {
	home, dir string
	env       []string
	// credential is nil if commands run as the user of this process.
	credential *syscall.Credential
}

// newProject returns an empty project with neither go nor gavel on its PATH.
func newProject(t *testing.T) *project {
	t.Helper()
	home := t.TempDir()
	p := &project{home: home, dir: filepath.Join(home, "my project")}
	must(t, os.Mkdir(p.dir, 0o755))
	p.env = slices.DeleteFunc(os.Environ(), func(variable string) bool {
		return strings.HasPrefix(variable, "XDG_") || strings.HasPrefix(variable, "GAVEL_")
	})
	p.env = append(p.env, "HOME="+home, "TMPDIR="+home, "PATH="+pathWithout(t, "go", "gavel"),
		// A client that misses the started coordinator must not find another one.
		"GAVEL_URL=http://"+testmain.RefusingAddr(t),
		// Java ignores HOME and TMPDIR.
		"JAVA_TOOL_OPTIONS="+languages.QuickJVM+" -XX:+UseSerialGC -Duser.home="+home+
			" -Djava.io.tmpdir="+home)
	return p
}

// dropRoot gives the project to an unprivileged user, who runs all later commands.
func (p *project) dropRoot(t *testing.T) {
	t.Helper()
	if os.Geteuid() != 0 {
		return
	}
	must(t, os.Chmod(filepath.Dir(p.home), 0o755))
	must(t, os.Chown(p.home, nobody, nobody))
	must(t, os.Chown(p.dir, nobody, nobody))
	p.credential = &syscall.Credential{Uid: nobody, Gid: nobody}
}

// pathWithout returns a PATH that lacks some programs. It replaces each directory that has one of
// them, which may be /usr/bin, with links to the other programs.
func pathWithout(t *testing.T, programs ...string) string {
	t.Helper()
	isHidden := func(file string) bool { return slices.Contains(programs, filepath.Base(file)) }
	dirs := filepath.SplitList(os.Getenv("PATH"))
	for i, dir := range dirs {
		files, err := filepath.Glob(filepath.Join(dir, "*"))
		must(t, err)
		if !slices.ContainsFunc(files, isHidden) {
			continue
		}
		dirs[i] = t.TempDir()
		for _, file := range slices.DeleteFunc(files, isHidden) {
			must(t, os.Symlink(file, filepath.Join(dirs[i], filepath.Base(file))))
		}
	}
	return strings.Join(dirs, string(filepath.ListSeparator))
}

func (p *project) useBanks(t *testing.T, urls [2]string, isJDBC bool) {
	t.Helper()
	a, b := urls[0], urls[1]
	if isJDBC {
		a, b = languages.JDBC(t, a), languages.JDBC(t, b)
	}
	p.env = append(p.env, "BANK_A="+a, "BANK_B="+b, "ADMIN_A="+a, "ADMIN_B="+b)
}

func (p *project) command(line string) *exec.Cmd {
	cmd := exec.Command("sh", "-euc", line)
	cmd.Dir, cmd.Env = p.dir, p.env
	cmd.SysProcAttr = subprocess.Group(syscall.SIGKILL)
	cmd.SysProcAttr.Credential = p.credential
	return cmd
}

func (p *project) run(t *testing.T, line string) string {
	t.Helper()
	return testproc.MustRun(t, p.command(line))
}

// saveFiles writes the files that a part of the manual tells its reader to save.
func (p *project) saveFiles(t *testing.T, manual string) {
	t.Helper()
	block := regexp.MustCompile("(?ms)^Save this as `([^`]+)`:\n\n```\\w+\n(.*?)^```$")
	for _, file := range block.FindAllStringSubmatch(manual, -1) {
		must(t, os.WriteFile(filepath.Join(p.dir, file[1]), []byte(file[2]), 0o644))
	}
}

// readSection returns the text below a second-level heading, and its blocks of commands.
func readSection(t *testing.T, page, heading string) (text string, commands []string) {
	t.Helper()
	_, text, _ = strings.Cut(readFile(t, page), "\n## "+heading+"\n")
	text, _, _ = strings.Cut(text, "\n## ")
	block := regexp.MustCompile("(?ms)^```sh\n(.*?)^```$")
	for _, match := range block.FindAllStringSubmatch(text, -1) {
		commands = append(commands, match[1])
	}
	return text, commands
}
