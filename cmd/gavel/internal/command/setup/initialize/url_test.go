package initialize

import (
	"os"
	"regexp"
	"testing"
)

func TestCoordinatorURLHasNothingOfTheAdministrator(t *testing.T) {
	for admin, want := range map[string][2]string{
		"postgres://root:p%40ss@db-a/bank?sslmode=require&sslkey=k&password=x&options=-crole%3Dx": {
			"postgres://gavel@db-a/bank?sslmode=require", "gavel@db-a.password"},
		"postgres://root:p@ss@db-a:5433/my%20bank?gavel_password_command=vault": {
			"postgres://gavel@db-a:5433/my%20bank", "gavel@db-a-5433.password"},
		"postgres://root@[::1]:1,b/bank": {
			"postgres://gavel@[::1]:1,b/bank", "gavel@-1-1-b-XXXXXXXX.password"},
		"mysql://root@/stock?socket=/run/my%2Bsql+d.sock&allowCleartextPasswords=true": {
			"mysql://gavel@/stock?socket=/run/my%2Bsql%20d.sock", "gavel@socket-XXXXXXXX.password"},
	} {
		u := splitURL(admin).forRole("gavel")
		file := checksum.ReplaceAllString(u.passwordFileName(), "-XXXXXXXX.")
		if got := [2]string{u.format(), file}; got != want {
			t.Errorf("%s: got %q, want %q", admin, got, want)
		}
	}
}

var checksum = regexp.MustCompile(`-[0-9a-f]{8}\.`)

func TestInheritedParamsHaveTheDriversPrecedence(t *testing.T) {
	t.Setenv("HOME", t.TempDir())
	t.Setenv("PGSSLMODE", "verify-ca")
	t.Setenv("PGSSLKEY", "key-of-the-administrator")
	err := os.WriteFile(os.Getenv("HOME")+"/.pg_service.conf",
		[]byte("[bank]\nsslmode=verify-full\nsslrootcert=system\n"), 0o600)
	if err != nil {
		t.Fatal(err)
	}
	for given, want := range map[string]string{
		"":                              "sslmode=verify-ca",
		"?ssl=true":                     "sslmode=require",
		"?service=bank":                 "sslmode=verify-full&sslrootcert=system",
		"?service=bank&sslmode=require": "sslmode=require&sslrootcert=system",
	} {
		u, err := splitURL("postgres://root@db/bank" + given).withInheritedParams()
		got := u.forRole("gavel").format()
		if err != nil || got != "postgres://gavel@db/bank?"+want {
			t.Errorf("%q: got %s, %v; want %s", given, got, err, want)
		}
	}
}
