package resource_test

import (
	"fmt"
	"log/slog"
	"math/rand/v2"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"
	"golang.org/x/text/encoding/unicode"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/resource"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/internal/base/dsn"
)

// sourceOf has the text in the variable BANK and in every file.
func sourceOf(text string) dsn.Source {
	return dsn.Source{
		Getenv:   func(name string) string { return map[string]string{"BANK": text}[name] },
		ReadFile: func(string) ([]byte, error) { return []byte(text), nil }}
}

func TestKeywordFormIsReadFromFlagsVariablesAndFiles(t *testing.T) {
	const text = "Host=db port = 5433\tdbname=bank user=gavel password = '" + secret + " x' " +
		"gavel_owner_role=owner gavel_read_only=yes"
	for _, ref := range []string{text, "env:BANK", "file:/url"} {
		got, err := resource.Resolve(sourceOf(text), ref)
		if err != nil || got.DSN != "postgres://gavel:"+secret+"%20x@db/bank?port=5433" ||
			got.OwnerRole != "owner" || !got.ReadOnly ||
			got.String() != "postgres://gavel@db/bank?port=5433" {
			t.Errorf("%s: %#v, %v", ref, got, err)
		}
	}
}

// TestKeywordFormMeansWhatItMeansToTheDriver compares random connection strings.
func TestKeywordFormMeansWhatItMeansToTheDriver(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	pick := func(all ...string) string { return all[random.IntN(len(all))] }
	value := func(base string) string {
		for range random.IntN(5) {
			base += pick(strings.Split(`a @ : / ? # & + % %41 $ ; , é “ " \' \\ \x`, " ")...)
		}
		return pick(base, "'"+base+"'", "'"+base+" = '", base+`\ z`)
	}
	read := func(dsn string) []any {
		c, err := pgconn.ParseConfig(dsn)
		if err != nil {
			t.Fatal(dsn, err)
		}
		all := []any{c.Host, c.Port, c.User, c.Password, c.Database, c.RuntimeParams}
		for _, f := range c.Fallbacks {
			all = append(all, f.Host, f.Port)
		}
		return all
	}
	for range 1000 {
		pairs := [][2]string{{"host", pick("db", "a,b", "::1", "/run/pg", "'/a b'", "10.0.0.1")},
			{"port", pick("1", "'5433'")}, {"user", value("u")}, {"dbname", value("d")},
			{"password", value(pick("", "env:") + secret)}, {"application_name", value("a")}}
		random.Shuffle(len(pairs), func(i, j int) { pairs[i], pairs[j] = pairs[j], pairs[i] })
		text := "sslmode=disable"
		for _, p := range pairs[random.IntN(3):] {
			text += pick(" ", "\t", "  ") + p[0] + pick("=", " = ") + p[1]
		}
		target, err := resource.Parse(text)
		if err != nil || !reflect.DeepEqual(read(target.DSN), read(text)) ||
			strings.Contains(target.String(), secret) {
			t.Fatalf("%s is read as %s, %v", text, target.DSN, err)
		}
		// A slip is refused, or leaves the password where it is not shown.
		at := random.IntN(len(text))
		slip := text[:at] + pick("", " ", "=") + text[at+1:]
		if target, err := resource.Parse(slip); strings.Contains(fmt.Sprint(target, err), secret) {
			t.Fatalf("%s is shown as %v, %v", slip, target, err)
		}
	}
}

func TestSlipsAreRefusedWithoutThePassword(t *testing.T) {
	for text, want := range map[string]string{
		"host=db user= password=S":       "has no value",
		"host=db user= password = S":     "has no value",
		"Host=db;Username=u;Password=S":  "separated by spaces",
		"host=db password=a S":           "straight single quotes",
		"host=db password=a S=1":         "straight single quotes",
		"host=db password=‘a S’":         "straight single quotes",
		"host=“db” password=S":           "straight single quotes",
		"host=db password='S":            "not closed",
		"hostaddr=::1 password=S":        "write host",
		"host=${DB} password=S":          "give env:NAME",
		"postgres://u:${S}@h/d":          "give env:NAME",
		"postgres://u@h/d?password=${S}": "give env:NAME",
		"mysql://u:S@${DB}/d":            "give env:NAME",
		"${BANK:-postgres://u:S@h/d}":    "give env:NAME",
		"kv:${DIR}/store":                "not expanded",
	} {
		_, err := resource.Resolve(sourceOf(""), strings.ReplaceAll(text, "S", secret))
		if e := exit.Classify(err); e.Code != exit.Usage || !strings.Contains(e.What+e.Do, want) ||
			strings.Contains(e.What+e.Do, secret) {
			t.Errorf("%s: %v, want %q", text, err, want)
		}
	}
}

func TestKeywordFileThatIsCutOffIsNotUsed(t *testing.T) {
	const text = "password=" + secret + " user=u port=6432 dbname=bank host=db.test"
	path := writeFile(t, filepath.Join(t.TempDir(), "url"), text)
	get := resolve(t, dsn.Source{Logger: slog.New(slog.DiscardHandler)}, "file:"+path)
	first := get().DSN
	for n := range len(text) {
		if writeFile(t, path, text[:n]); get().DSN != first {
			t.Errorf("%q is used", text[:n])
		}
	}
	writeFile(t, path, strings.Replace(text, secret, "new", 1))
	if got := get().DSN; got != "postgres://u:new@db.test/bank?port=6432" {
		t.Error(got)
	}
}

func TestVariableIsAReference(t *testing.T) {
	for _, ref := range []string{"${BANK}", "$BANK", "$(BANK)", "env:${BANK}", "env: BANK"} {
		if got, err := sourceOf("kv:/x").Lookup(ref); got != "kv:/x" || err != nil {
			t.Errorf("%s: %q, %v", ref, got, err)
		}
	}
	if got, err := sourceOf("x").LookupPassword("$BANK"); got != "$BANK" || err != nil {
		t.Errorf("a password is read as %q, %v", got, err)
	}
	for _, url := range []string{"postgres://u:$BANK@h/d", "postgres://h/d?password=a${b}",
		"postgres://h/d?gavel_password_command=sh -c 'cat /${A}/b'"} {
		if _, err := resource.Parse(url); err != nil {
			t.Errorf("%s: %v", url, err)
		}
	}
}

func TestSecretFilesMayHaveComments(t *testing.T) {
	utf16, err := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().
		String("# a\r\nsé\r\n")
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(t.TempDir(), "secret")
	target, err := resource.Parse("postgres://h/d?gavel_password_file=" + path)
	if err != nil {
		t.Fatal(err)
	}
	for text, want := range map[string]string{ // "" is a refusal
		"# rotated in May\ns\n": "s", "\ufeff# a\r\n\r\ns\r\n\t# b\r\n": "s", utf16: "sé",
		"\ufeffs": "s", "#s\n": "#s", "\n#s\r\n\r\n": "#s", "s # t": "s # t",
		"# a\n#s\n": "", "# a\ns\nt\n": "",
	} {
		writeFile(t, path, text)
		password, err1 := target.Password.Get(t.Context())
		token, err2 := dsn.Source{}.LookupToken("file:" + path)
		if password != want || token != want || (err1 == nil) != (want != "") ||
			(err2 == nil) != (want != "") {
			t.Errorf("%q: %q, %v; %q, %v", text, password, err1, token, err2)
		}
	}
	for text, want := range map[string]string{"# a\n“postgres://h/d”\t# b\n": "postgres://h/d",
		"postgres://h/d?password=a # b": "postgres://h/d?password=a # b", "kv:/a # b": "kv:/a # b",
	} {
		if got, err := sourceOf(text).Lookup("file:/url"); got != want || err != nil {
			t.Errorf("%q: %q, %v", text, got, err)
		}
	}
}
