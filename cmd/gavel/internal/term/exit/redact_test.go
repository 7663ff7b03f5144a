package exit

import (
	"bytes"
	"errors"
	"strings"
	"testing"
)

// TestErrorsRepeatNoPassword: an error may have a URL that was given in the wrong place.
func TestErrorsRepeatNoPassword(t *testing.T) {
	for text, want := range map[string]string{
		`got "postgres://u:hunter2@h:1/d"`:          `got "postgres://u:[password]@h:1/d"`,
		`postgres://u:hun/ter2@h and x`:             `postgres://u:[password]@h and x`,
		`mysql://u@h/d?tls=true&password=hunter2&x`: `mysql://u@h/d?tls=true&password=[password]&x`,
		`got "postgres://u:hunter2"`:                `got "postgres://u:[password]"`,
		`http://127.0.0.1:7441/console/`:            `http://127.0.0.1:7441/console/`,
		`etcd://e1:2379,e2:2379/bank`:               `etcd://e1:2379,e2:2379/bank`,
		`grpc://[::1]:7450`:                         `grpc://[::1]:7450`,
		`Give grpc://HOST:PORT, kv:DIR`:             `Give grpc://HOST:PORT, kv:DIR`,
		`password=env:NAME`:                         `password=env:NAME`,
		`password=file:/run/log&x`:                  `password=file:/run/log&x`,
		`password=env:hun/ter2`:                     `password=[password]`,
		`no password: it is empty`:                  `no password: it is empty`,
	} {
		if got := redactPasswords(text); got != want {
			t.Errorf("%s is shown as %s, want %s", text, got, want)
		}
	}
	var b bytes.Buffer
	Print(&b, errors.New("no such name: postgres://u:hunter2@h"))
	if strings.Contains(b.String(), "hunter2") {
		t.Error(b.String())
	}
}

func TestPortAtTheEndOfACommandIsNoPassword(t *testing.T) {
	const command = "Run `gavel doctor --resource a=grpc://127.0.0.1:27270`, or ask grpc://h:1."
	for text, want := range map[string]string{
		command:                 command,
		"postgres://u:1234.@h":  "postgres://u:[password]@h",
		"postgres://u:1234.abc": "postgres://u:[password]",
	} {
		if got := redactPasswords(text); got != want {
			t.Errorf("%s is shown as %s, want %s", text, got, want)
		}
	}
}
