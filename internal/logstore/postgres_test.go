package logstore

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/internal/base/dsn"
	"github.com/gavel-tx/gavel/internal/base/usertext"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

func TestMain(m *testing.M) { testmain.Run(m) }

// TestPostgresPlaceHoldsNoSecret: a text that may hold one is refused, and is not repeated.
func TestPostgresPlaceHoldsNoSecret(t *testing.T) {
	for text, want := range map[string]string{
		"postgres://u:S@h/d":                     "before the @",
		"postgres://u:1/S@h/d":                   "percent-encoded",
		"postgres://u:S/d":                       "a port must be a number",
		"postgres://u:x@S@h/d":                   "before the @",
		"postgres://u@h/d?password=S":            "env:VARIABLE",
		"postgres://u@h/d?pass%77ord=S":          "env:VARIABLE",
		"postgres://u@h/d?sslpassword=S":         "env:VARIABLE",
		"postgres://u@h/d?pasword=S":             "is not known",
		"postgres://u@h/d?S":                     "not valid",
		"postgres://u@h/d?port=1&port=2":         "twice",
		"postgres://u@h/d?gavel_log=a/S":         "1 to 63",
		"postgres://u@h/d?gavel_log=":            "1 to 63",
		"postgres://u@h":                         "a host and a database",
		"postgresql:///d":                        "a host and a database",
		"env:postgres://u:S@h/d":                 "name of a variable",
		"env:":                                   "name of a variable",
		"postgres://h/d?gavel_log=a&gavel_log=b": "twice",
	} {
		_, err := Parse(strings.ReplaceAll(text, "S", "hunter2"))
		if err == nil || !errors.As(err, new(*usertext.Error)) ||
			!strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%q: %v", text, err)
		}
	}
}

// TestDriverGetsHostsAndPassword, however the place gives them.
func TestDriverGetsHostsAndPassword(t *testing.T) {
	const hosts = "a,[::1]:6,c:7/d?sslmode=disable&gavel_log=bank"
	env := map[string]string{"P": "a b+&=", "URL": "postgres://u:a%20b+&=@" + hosts + "&x=y"}
	src := dsn.Source{Getenv: func(name string) string { return env[name] }}
	for _, text := range []string{"POSTGRESQL://u@" + hosts + "&password=env:P", "env:URL"} {
		p, err := Parse(text)
		if err != nil || !IsShared(p) || p != text {
			t.Fatalf("%s: %v", text, err)
		}
		u, cfg, err := resolvePostgres(p, src)
		if err != nil {
			t.Fatal(err)
		}
		got, err := pgconn.ParseConfig(cfg.DSN)
		if err != nil || cfg.LogName != "bank" || got.Password != "a b+&=" ||
			len(got.Fallbacks) != 2 || got.Fallbacks[0].Host != "::1" ||
			got.RuntimeParams["gavel_log"] != "" {
			t.Errorf("%s: %+v, %v", text, got, err)
		}
		if _, err := Parse(u.PrintableLog("bank")); err != nil {
			t.Errorf("%s without its secrets: %v", text, err)
		}
	}
}

func TestDirectoryNamedLikeAReferenceStaysOne(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.Mkdir("env:old", 0o700); err != nil {
		t.Fatal(err)
	}
	for text, isShared := range map[string]bool{"env:old": false, "env:LOG_URL": true} {
		if at, err := Parse(text); err != nil || IsShared(at) != isShared {
			t.Errorf("%s: %+v, %v", text, at, err)
		}
	}
}

func TestWrongParameterIsAUsageError(t *testing.T) {
	at, err := Parse("postgres://u@h/d?sslmode=never")
	if err != nil {
		t.Fatal(err)
	}
	_, err = Connect(t.Context(), at, Options{})
	if err == nil || !errors.As(err, new(*usertext.Error)) ||
		!strings.Contains(err.Error(), "sslmode") {
		t.Error(err)
	}
}
