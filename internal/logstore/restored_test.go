package logstore

import "testing"

func TestRestoredPlaceIsOnTheSameStorage(t *testing.T) {
	t.Parallel()
	getenv := func(string) string { return "postgres://gavel:secret@db/logs?sslmode=require" }
	for old, want := range map[string]string{
		"/var/lib/gavel":              "/var/lib/gavel/restored-b",
		"/var/lib/gavel/restored-a":   "/var/lib/gavel/restored-b",
		"etcd://e:1/bank?ca=/ca":      "etcd://e:1/bank-restored-b?ca=/ca",
		"etcd://e:1/bank-restored-a":  "etcd://e:1/bank-restored-b",
		"postgres://db/l?gavel_log=a": "postgres://db/l?gavel_log=restored-b",

		"postgres://db/l?password=env:P": "postgres://db/l?password=env:P&gavel_log=restored-b",

		"env:LOG": "postgres://gavel@db/logs?sslmode=require&gavel_log=restored-b",
	} {
		if got, err := FormatRestoredPlace(old, "b", getenv); got != want || err != nil {
			t.Errorf("%s: got %s and %v, want %s", old, got, err, want)
		}
	}
}
