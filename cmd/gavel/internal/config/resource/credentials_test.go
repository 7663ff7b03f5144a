package resource_test

import (
	"bytes"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/resource"
	"github.com/gavel-tx/gavel/internal/base/dsn"
	"github.com/gavel-tx/gavel/participant/login"
)

func writeFile(t *testing.T, path, text string) string {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func resolve(t *testing.T, src dsn.Source, ref string) func() login.Credentials {
	t.Helper()
	target, err := resource.Resolve(src, ref)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(target.Password.Stop)
	return func() login.Credentials {
		t.Helper()
		c, err := target.Credentials().Get(t.Context(), target.DSN)
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
}

// Kubernetes replaces a symbolic link to the directory of a secret.
func TestReplacedLinkIsFollowed(t *testing.T) {
	link := filepath.Join(t.TempDir(), "..data")
	mount := func(user string) {
		dir := t.TempDir()
		writeFile(t, filepath.Join(dir, "url"), "mysql://"+user+":p@h/d\n")
		if os.Symlink(dir, link+".new") != nil || os.Rename(link+".new", link) != nil {
			t.Fatal("cannot replace the link")
		}
	}
	mount("first")
	get := resolve(t, dsn.Source{}, "file:"+link+"/url")
	mount("second")
	if got := get().DSN; got != "second:p@tcp(h:3306)/d" {
		t.Error(got)
	}
}

func TestUnfitFileLeavesTheLastURL(t *testing.T) {
	const first = "postgres://u:" + secret + "@db.test:6432/bank?sslmode=verify-full"
	const next = "postgres://v:123" + secret + "@db.test:6432/bank?sslmode=verify-full"
	path := writeFile(t, filepath.Join(t.TempDir(), "url"), first)
	var log bytes.Buffer
	get := resolve(t, dsn.Source{Logger: slog.New(slog.NewTextHandler(&log, nil))},
		"file:"+path)
	unfit := []string{"mysql" + strings.TrimPrefix(next, "postgres"), "kv:/x",
		"postgres://v@db.test:6432/bank?sslmode=verify-full&gavel_password_command=true",
		next + "&gavel_read_only=true"}
	for n := range len(next) {
		unfit = append(unfit, next[:n])
	}
	for _, text := range unfit {
		if writeFile(t, path, text); get().DSN != first {
			t.Errorf("the URL %q is used", text)
		}
	}
	if err := os.Remove(path); err != nil || get().DSN != first || get().DSN != first {
		t.Error("the URL is lost with its file", err)
	}
	if text := log.String(); strings.Count(text, "no such file") != 1 ||
		!strings.Contains(text, "cut off") || strings.Contains(text, secret) {
		t.Error(text)
	}
	if writeFile(t, path, next); get().DSN != next {
		t.Error("the new URL is not used")
	}
}

func TestPasswordParametersStayWithGavel(t *testing.T) {
	path := writeFile(t, filepath.Join(t.TempDir(), "password"), "'a+b=c' \n")
	for ref, want := range map[string]string{
		"postgres://u@h/d?options=a%20b+c&gavel_password_file=" + path: "postgres://u@h/d?" +
			"options=a%20b%2Bc",
		"mysql://u@h/d?gavel_password_file=" + path:                "u@tcp(h:3306)/d",
		`postgres://u@h/d?gavel_password_command=echo "'a+b=c' "`:  "postgres://u@h/d",
		`mysql://u@h/d?gavel_password_command=echo%20"'a+b=c'%20"`: "u@tcp(h:3306)/d",
	} {
		c := resolve(t, dsn.Source{}, ref)()
		target, _ := resource.Parse(ref)
		if c.DSN != want || c.Password != "'a+b=c' " ||
			strings.Contains(fmt.Sprintf("%v %+v %#v", target, c, c), "b=c") {
			t.Errorf("%s: %q, %q, %v", ref, c.DSN, c.Password, target)
		}
	}
	for _, query := range []string{"gavel_password_file=/a&gavel_password_command=b",
		"gavel_password_file=", "gavel_password_file=/a&password=" + secret,
		"gavel_password_command=a;" + secret, "gavel_password_command=a #" + secret} {
		if _, err := resource.Parse("postgres://u@h/d?" + query); err == nil ||
			strings.Contains(err.Error(), secret) {
			t.Errorf("%s: %v", query, err)
		}
	}
}
