package dsn

import (
	"fmt"
	"strings"
	"testing"
)

func TestURLIsReadAsMeantOrRefused(t *testing.T) {
	for text, want := range map[string]string{ // "" is a refusal.
		"u:a@b@h/d":                      "u:a%40b@h/d",
		"u:a?b#@h/d":                     "u:a%3Fb%23@h/d",
		"u:?a=b@h/d":                     "u:%3Fa=b@h/d",
		"h?user=a@b":                     "h/?user=a%40b",
		"h/d? sslmode=require":           "h/d?sslmode=require",
		"h/d?sslmode=disable&ssl=true":   "h/d?ssl=true",
		"h/d?sslmode=verify-ca&ssl=true": "h/d?ssl=true&sslmode=verify-ca",
		"h/d?password=a;b":               "h/d?password=a%3Bb",
		"127.0.0.1:1,localhost/d":        "127.0.0.1:1,localhost/d",
		"[::2]:1,[::1]:1/d":              "[::2]:1,[::1]:1/d",
		"h/d\nPASSWORD=hunter2":          "",
		"h/d&password=hunter2":           "",
		"h/d?port=1?password=hunter2":    "",
	} {
		d, err := ParsePostgres("postgres://" + text)
		if strings.TrimPrefix(d.DSN, "postgres://") != want || (err != nil) != (want == "") ||
			strings.Contains(fmt.Sprint(err), "hunter2") {
			t.Errorf("%q is read as %q, %v; want %q", text, d.DSN, err, want)
		}
	}
	if _, err := Parse("etcd://a:1, b:2/log"); err != nil {
		t.Error(err)
	}
}

func TestHalfWrittenWebhookURLDoesNotReplaceTheLast(t *testing.T) {
	for _, last := range []string{"https://h/hook?flag&token=secret", "https://h/a;x=1/secret"} {
		if checkReplacement(last, strings.TrimSuffix(last, "ret")) == nil {
			t.Errorf("the beginning of %q replaces it", last)
		}
		if err := checkReplacement(last, strings.Replace(last, "secret", "next", 1)); err != nil {
			t.Errorf("a new secret does not replace %q: %v", last, err)
		}
	}
}
