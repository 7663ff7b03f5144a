package web

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"
	"unicode/utf16"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/gavel-tx/gavel/internal/session"
	"github.com/gavel-tx/gavel/internal/wire"
	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
)

// TestLongListsCostNoWorkPerItem counts allocations, of which rewriting needs many for each item.
func TestLongListsCostNoWorkPerItem(t *testing.T) {
	list := func(item string, n int) string { return item + strings.Repeat(","+item, n-1) }
	const items = 300_000
	execute := &gavelv1.ExecuteTransactionRequest{}
	search := &gavelv1.ListTransactionsRequest{}
	for body, request := range map[string]proto.Message{
		withArgs(list("1", items)):                                  execute,
		`{"timeout": 1, "statements": [` + list("{}", items) + `]}`: execute,
		`{"states": [` + list(`"active"`, items) + `]}`:             search,
	} {
		var err error
		allocs := testing.AllocsPerRun(1, func() { err = unmarshalJSON([]byte(body), request) })
		if allocs > items/10 || !strings.Contains(fmt.Sprint(err), "must have at most 256 items") {
			t.Errorf("%.40s: %v allocations, %v", body, allocs, err)
		}
	}
	longest := withArgs(list("1", max(session.MaxArgs, wire.MaxStatements)))
	if err := unmarshalJSON([]byte(longest), &gavelv1.ExecuteTransactionRequest{}); err != nil {
		t.Error(err)
	}
	scalars := `{"timeout": 1, "resources": [` + list(`"a"`, 1000) + `]}`
	if err := unmarshalJSON([]byte(scalars), &gavelv1.BeginTransactionRequest{}); err != nil {
		t.Error(err)
	}
}

func withArgs(args string) string { return `{"statements": [{"args": [` + args + `]}]}` }

func inUTF16(text string, order binary.AppendByteOrder) string {
	var out []byte
	for _, unit := range utf16.Encode([]rune("\ufeff" + text)) {
		out = order.AppendUint16(out, unit)
	}
	return string(out)
}

func TestShortFormsMeanTheLongOnes(t *testing.T) {
	const label = "{\r\n\t\"label\": \"“é” 🙂\"\r\n}\r\n"
	for short, long := range map[string]string{
		withArgs(`30, "alice", true, null, "30", {"double": 1.5}, {}`): withArgs(`{"int64": 30},
			{"text": "alice"}, {"bool": true}, {"null": null}, {"text": "30"},
			{"double": 1.5}, {}`),
		withArgs(`9007199254740993, -9223372036854775808, 9223372036854775808`): withArgs(
			`{"int64": "9007199254740993"}, {"int64": "-9223372036854775808"},
			{"text": "9223372036854775808"}`),
		withArgs(`0.10, 12345678901234567890.123456789, 1e400`): withArgs(`{"text": "0.10"},
			{"text": "12345678901234567890.123456789"}, {"text": "1e400"}`),
		`{"timeout": 30, "label": null}`:     `{"timeout": "30s"}`,
		`{"timeout": "30"}`:                  `{"timeout": "30s"}`,
		`{"timeout": 0.30000000000000004}`:   `{"timeout": "0.3s"}`,
		`{"timeout": -1.5}`:                  `{"timeout": "-1.5s"}`,
		`{"timeout": "1h 30m"}`:              `{"timeout": "5400s"}`,
		`{"timeout": "5000ms"}`:              `{"timeout": "5s"}`,
		`{"isolation": "read committed"}`:    `{"isolation": "ISOLATION_READ_COMMITTED"}`,
		`{"ack_level": "ack_level_Applied"}`: `{"ackLevel": "ACK_LEVEL_APPLIED"}`,
		"\ufeff" + label:                     label,
		inUTF16(label, binary.LittleEndian):  label,
		inUTF16(label, binary.BigEndian):     label,
		"\ufeff" + `{"timeout": "86400.5s"}`: `{"timeout": "86400.5s"}`,
	} {
		var got, want gavelv1.ExecuteTransactionRequest
		if err := protojson.Unmarshal([]byte(long), &want); err != nil {
			t.Fatal(err)
		}
		if err := unmarshalJSON([]byte(short), &got); err != nil || !proto.Equal(&got, &want) {
			t.Errorf("%q: %v, %v", short, &got, err)
		}
	}
}

func TestRefusalsShowTheRightForm(t *testing.T) {
	for text, want := range map[string]string{
		``:                              "send at least {}",
		`[]`:                            "the request must be an object",
		`{"label": "hunter2"`:           "ends too early",
		`{"label": "a"}x`:               "line 1, column 15",
		`{“label”: “hunter2”}`:          "column 2: put names and texts in straight double quotes",
		`{'label': 'hunter2'}`:          "straight double quotes",
		`{label: hunter2}`:              "in a shell put all of it in single quotes",
		"{\n\"label\": \"é\tb\"}":       `line 2, column 12: close the text`,
		"{\"label\":\u00a0\"a\"}":       "no-break space",
		`{"label": "a", }`:              "remove the comma",
		"// a\n{}":                      "no comments",
		"{\"label\": \"\xff\"}":         "must be UTF-8",
		"{\x00}\x00":                    "UTF-16 with a byte-order mark",
		"\xff\xfe\"\x00\x00\xd8\"\x00":  "UTF-16 with a byte-order mark",
		`{"label": 7}`:                  "label must be Unicode text",
		`{"Timeout": 7}`:                `did you mean "timeout"?`,
		`{"statements": [{"q": 1}]}`:    `"q" in statements[0]; expected an object in { }, whose`,
		`{"statements": {}}`:            "statements must be a list",
		`{"statements": [null]}`:        "statements[0] must be an object",
		`{"timeout": 1, "timeout": 2}`:  "timeout is given twice",
		`{"timeout": 5000}`:             `"5000ms" for milliseconds`,
		`{"timeout": "hunter2"}`:        `timeout must be a duration such as "30s"`,
		`{"timeout": "NaN"}`:            "timeout must be a duration",
		`{"isolation": "hunter2"}`:      `isolation must be one of "ISOLATION_READ_COMMITTED", `,
		withArgs(`1, {"a": "hunter2"}`): "statements[0].args[1] must be a number, a text",
		withArgs(`[1]`):                 "send an array or a JSON document as a text",
		withArgs(`"\ud800"`):            "args[0] must be",
		withArgs(`{"int64": 1.5}`):      "args[0] must be",
	} {
		err := unmarshalJSON([]byte(text), &gavelv1.ExecuteTransactionRequest{})
		if err == nil || !strings.Contains(err.Error(), want) ||
			strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%q: %v, want %q", text, err, want)
		}
	}
}

// TestEveryRequestTakesAnyValue gives each field of each request each kind of value. It is refused
// by the name of the field, or accepted. A value that protojson takes keeps its meaning.
func TestEveryRequestTakesAnyValue(t *testing.T) {
	values := []string{`null`, `true`, `7`, `-7`, `1.5`, `1e30`, `"7"`, `"7s"`, `"x"`, `{}`, `[]`,
		`[7]`, `["x"]`, `[null]`, `[{}]`, `[[]]`, `{"x": 1}`}
	protoregistry.GlobalTypes.RangeMessages(func(kind protoreflect.MessageType) bool {
		d := kind.Descriptor()
		if d.FullName().Parent() != "gavel.v1" || !strings.HasSuffix(string(d.Name()), "Request") {
			return true
		}
		for _, name := range fieldNames(d) {
			for _, value := range values {
				text := fmt.Sprintf(`{%q: %s}`, name, value)
				got, want := kind.New().Interface(), kind.New().Interface()
				err := unmarshalJSON([]byte("\ufeff"+text), got) // the mark forces the rewriting
				isValid := protojson.Unmarshal([]byte(text), want) == nil
				if isValid && (err != nil || !proto.Equal(got, want)) ||
					err != nil && !strings.Contains(err.Error(), name) {
					t.Errorf("%s %s: %v, %v", d.Name(), text, got, err)
				}
			}
		}
		return true
	})
}

func TestRandomNumbersLoseNoDigit(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 2000 {
		number := fmt.Sprint(random.Int64() >> random.IntN(63) * int64(1-2*random.IntN(2)))
		number += []string{"", "", ".50", fmt.Sprint(".", random.Uint64()), "e-7"}[random.IntN(5)]
		timeout := time.Duration(random.Int64N(int64(maxBareSeconds * time.Second)))
		text := fmt.Sprintf(`{"timeout": %d.%09d, "statements": [{"args": [%s]}]}`,
			timeout/time.Second, timeout%time.Second, number)
		var r gavelv1.ExecuteTransactionRequest
		if err := unmarshalJSON([]byte(text), &r); err != nil {
			t.Fatal(text, err)
		}
		arg := r.GetStatements()[0].GetArgs()[0]
		if arg.GetText() != number && fmt.Sprint(arg.GetInt64()) != number ||
			r.GetTimeout().AsDuration() != timeout {
			t.Fatalf("%s is read as %v", text, &r)
		}
	}
}

// FuzzJSON checks that nothing panics, and that the rewriting keeps the meaning of a valid request.
func FuzzJSON(f *testing.F) {
	const seed = `{"timeout": "30s", "statements": [{"sql": "\u00e9", "args": [{"int64": 1}]}]}`
	for i := range len(seed) {
		f.Add(seed[:i] + seed[i+1:])
	}
	f.Fuzz(func(t *testing.T, text string) {
		var got, want gavelv1.ExecuteTransactionRequest
		err := unmarshalJSON([]byte("\ufeff"+text), &got)
		if protojson.Unmarshal([]byte(text), &want) == nil && err == nil &&
			!proto.Equal(&got, &want) {
			t.Errorf("%q is read as %v, want %v", text, &got, &want)
		}
	})
}
