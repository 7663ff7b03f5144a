package compose

import (
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// TestSecretsAreMade runs the service that makes the databases' passwords, twice: the URL of each
// database names its service and has its password, which stays the same.
func TestSecretsAreMade(t *testing.T) {
	for file, files := range map[string]map[string]string{
		"deploy/compose/sidecars.yaml": {"bank_a/dsn": "postgres://bank@bank-a:5432",
			"bank_b/dsn": "postgres://bank@bank-b:5432"},
		"deploy/compose/compose.yaml": {"bank_a/dsn": "postgres://bank@bank-a:5432",
			"bank_b/dsn": "mysql://bank@bank-b:3306", "bank_b/admin": "mysql://root@bank-b:3306"},
	} {
		p, err := loadIn(t.Context(), filepath.Dir(file), read(t, file), nil)
		if err != nil {
			t.Fatal(err)
		}
		s := p.Services["secrets"]
		dir := t.TempDir()
		for _, v := range s.Volumes {
			if err := os.Mkdir(filepath.Join(dir, filepath.Base(v.Target)), 0o700); err != nil {
				t.Fatal(err)
			}
		}
		// The users of the images are not on this machine.
		const owners = "chown() { :; }\n"
		script := owners + strings.ReplaceAll(s.Command[0], "/secrets", dir)
		var last string
		for range 2 {
			cmd := exec.CommandContext(t.Context(), s.Entrypoint[0], s.Entrypoint[1], script)
			if out, err := cmd.CombinedOutput(); err != nil || len(out) > 0 {
				t.Fatalf("%s: %v\n%s", file, err, out)
			}
			now := secret(t, dir, files)
			if last != "" && now != last {
				t.Errorf("%s: the second start has made other secrets", file)
			}
			last = now
		}
	}
}

// secret returns all URLs in the files, after a comparison with those that are wanted.
func secret(t *testing.T, dir string, files map[string]string) (all string) {
	t.Helper()
	for name, want := range files {
		text, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil {
			t.Fatal(err)
		}
		password, err := os.ReadFile(filepath.Join(dir, filepath.Dir(name), "password"))
		if err != nil {
			t.Fatal(err)
		}
		u, err := url.Parse(string(text))
		if err != nil {
			t.Fatal(err)
		}
		if got, _ := u.User.Password(); got != string(password) || len(got) < 32 {
			t.Errorf("%s has the password %q, the database %q", name, got, password)
		}
		if got := u.Scheme + "://" + u.User.Username() + "@" + u.Host; got != want {
			t.Errorf("%s is for %s, want %s", name, got, want)
		}
	}
	for _, name := range []string{"bank_a/dsn", "bank_b/dsn"} {
		text, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil {
			t.Fatal(err)
		}
		all += string(text) + "\n"
	}
	return all
}
