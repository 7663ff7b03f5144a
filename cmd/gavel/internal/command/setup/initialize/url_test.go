package initialize

import (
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
