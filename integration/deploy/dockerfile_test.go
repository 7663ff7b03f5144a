//go:build soak

package deploy

import (
	"encoding/json"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/languages"
)

// stage is a file system with the settings of its processes.
type stage struct {
	rootfs, workdir string
	uid, gid        int
	env, entrypoint []string
	mounts          []mount
}

// builder follows the instructions that the Dockerfile has, and fails at any other.
type builder struct {
	t *testing.T
	// args are the values of --build-arg.
	args    map[string]string
	named   map[string]*stage
	current *stage
	// buildEnv holds the ARGs of the current stage, which only RUN sees.
	buildEnv []string
}

// buildImage returns the last stage of the Dockerfile.
func buildImage(t *testing.T, args map[string]string) stage {
	t.Helper()
	b := &builder{t: t, args: args, named: map[string]*stage{}}
	for _, line := range readLines(t, "deploy/Dockerfile") {
		instruction, rest, _ := strings.Cut(line, " ")
		b.applyInstruction(instruction, rest)
	}
	return *b.current
}

func (b *builder) applyInstruction(instruction, rest string) {
	s, words := b.current, strings.Fields(rest)
	switch instruction {
	case "FROM":
		b.current, b.buildEnv = newBase(b.t, words[0]), nil
		b.named[words[len(words)-1]] = b.current
	case "WORKDIR":
		s.workdir = rest
		check(b.t, os.MkdirAll(filepath.Join(s.rootfs, rest), 0o755))
	case "ARG":
		if name, _, _ := strings.Cut(rest, "="); b.args[name] != "" {
			rest = name + "=" + b.args[name]
		}
		b.buildEnv = append(b.buildEnv, rest)
	case "COPY":
		b.copyFiles(words[:len(words)-1], words[len(words)-1])
	case "RUN":
		step := *s
		step.env = slices.Concat(s.env, b.buildEnv)
		out, err := step.runContainer(b.t, options{writable: true}, "/bin/sh", "-c", rest)
		if err != nil {
			b.t.Fatalf("RUN %s: %v\n%s", rest, err, out)
		}
	case "USER":
		uid, gid, _ := strings.Cut(rest, ":")
		s.uid, s.gid = parseID(b.t, uid), parseID(b.t, gid)
	case "ENTRYPOINT":
		check(b.t, json.Unmarshal([]byte(rest), &s.entrypoint))
	case "EXPOSE":
	default:
		b.t.Fatalf("this test cannot follow %s %s", instruction, rest)
	}
}

// copyFiles copies from the tree, without the entries of .dockerignore, or from another stage.
func (b *builder) copyFiles(sources []string, target string) {
	from, ignored := root, readLines(b.t, ".dockerignore")
	if name, ok := strings.CutPrefix(sources[0], "--from="); ok {
		from, ignored, sources = b.named[name].rootfs, nil, sources[1:]
	}
	if !filepath.IsAbs(target) {
		target = b.current.workdir + "/" + target
	}
	for _, source := range sources {
		to := filepath.Join(b.current.rootfs, target)
		if strings.HasSuffix(target, "/") {
			to = filepath.Join(to, source)
		}
		copyTree(b.t, filepath.Join(from, source), to, ignored)
	}
}

// copyTree copies the regular files at or below a path. Ignored paths are relative to it.
func copyTree(t *testing.T, from, to string, ignored []string) {
	t.Helper()
	check(t, filepath.Walk(from, func(path string, info fs.FileInfo, err error) error {
		if err != nil {
			return err
		}
		name, err := filepath.Rel(from, path)
		skip := slices.Contains(ignored, name)
		if skip && info.IsDir() {
			return fs.SkipDir
		}
		if err != nil || skip || !info.Mode().IsRegular() {
			return err
		}
		content, err := os.ReadFile(path)
		check(t, err)
		file := filepath.Join(to, name)
		check(t, os.MkdirAll(filepath.Dir(file), 0o755))
		return os.WriteFile(file, content, info.Mode())
	}))
}

// newBase returns the stand-in for a base image.
func newBase(t *testing.T, image string) *stage {
	t.Helper()
	s := &stage{rootfs: t.TempDir(), workdir: "/",
		env: []string{"PATH=/usr/local/go/bin:/usr/local/bin:/bin"}}
	busybox, err := exec.LookPath("busybox")
	if err != nil {
		t.Fatalf("%v; as root, .ci/run --install installs busybox-static", err)
	}
	copyTree(t, busybox, filepath.Join(s.rootfs, "bin/busybox"), nil)
	out, err := s.runContainer(t, options{writable: true}, "/bin/busybox", "sh", "-ec", `
		/bin/busybox --install -s /bin
		mkdir -p /etc /root /tmp /var/lib
		chmod 0755 / && chmod 1777 /tmp
		echo root:x:0:0:root:/root:/bin/sh >/etc/passwd
		echo root:x:0: >/etc/group`)
	if err != nil {
		t.Fatalf("set up the base with %s, which must be static: %v\n%s", busybox, err, out)
	}
	if strings.HasPrefix(image, "golang:") {
		s.mountGo(t)
	}
	return s
}

// mountGo gives a stage the toolchain and the caches of this machine. Containers have no network,
// so the modules are downloaded before.
func (s *stage) mountGo(t *testing.T) {
	t.Helper()
	languages.Output(t, "go", "mod", "download", "-C", root)
	for variable, path := range map[string]string{
		"GOROOT": "/usr/local/go", "GOMODCACHE": "/go/pkg/mod", "GOCACHE": "/root/.cache/go-build",
	} {
		dir := strings.TrimSpace(languages.Output(t, "go", "env", variable))
		s.mounts = append(s.mounts, mount{path, "bind", dir, []string{"rbind"}})
		s.env = append(s.env, variable+"="+path)
	}
	s.env = append(s.env, "GOPROXY=off")
}

// readLines returns the lines of a file of the tree, joined at backslashes and without comments.
func readLines(t *testing.T, name string) []string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(root, name))
	check(t, err)
	lines := strings.Split(strings.ReplaceAll(string(text), "\\\n", ""), "\n")
	return slices.DeleteFunc(lines, func(line string) bool { return line == "" || line[0] == '#' })
}

func parseID(t *testing.T, text string) int {
	t.Helper()
	id, err := strconv.Atoi(text)
	check(t, err)
	return id
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
