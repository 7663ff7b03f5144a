package web

import (
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/reflect/protoreflect"
)

// The messages that have short forms.
const (
	sqlValueName protoreflect.FullName = "gavel.v1.SqlValue"
	durationName protoreflect.FullName = "google.protobuf.Duration"
)

// expandSQLValue returns the SqlValue for a JSON value, or nil for an object or a list. A number
// that is not an int64 becomes text with the digits as they were written: the database reads each
// parameter from text, and a double would round 0.1 or 2^64.
func expandSQLValue(raw []byte) []byte {
	switch raw[0] {
	case '{', '[':
		return nil
	case 'n':
		return []byte(`{"null":null}`)
	case 't', 'f':
		return fmt.Appendf(nil, `{"bool":%s}`, raw)
	case '"':
		return fmt.Appendf(nil, `{"text":%s}`, raw)
	}
	if _, err := strconv.ParseInt(string(raw), 10, 64); err == nil {
		return fmt.Appendf(nil, `{"int64":"%s"}`, raw)
	}
	return fmt.Appendf(nil, `{"text":"%s"}`, raw)
}

// maxBareSeconds is the smallest number that needs a unit. JavaScript and Java programs count in
// milliseconds, and a 5000 read as seconds would hold a lock for more than an hour.
const maxBareSeconds = 1000

var errNeedsUnit = errors.New(`needs a unit if it is 1000 or more: write "5000s" for seconds, ` +
	`or "5000ms" for milliseconds`)

// expandDuration returns the Duration for a number of seconds, or for a text such as "1m30s". It
// returns nil for anything else.
func expandDuration(raw []byte) ([]byte, error) {
	var text string
	if json.Unmarshal(raw, &text) != nil {
		text = string(raw)
	}
	d, err := time.ParseDuration(strings.ReplaceAll(text, " ", ""))
	if err != nil {
		seconds, err := strconv.ParseFloat(text, 64)
		switch {
		case err != nil || math.IsNaN(seconds):
			return nil, nil
		case math.Abs(seconds) >= maxBareSeconds:
			return nil, errNeedsUnit
		}
		d = time.Duration(math.Round(seconds * float64(time.Second)))
	}
	sign := ""
	if d < 0 {
		sign, d = "-", d.Abs()
	}
	return fmt.Appendf(nil, `"%s%d.%09ds"`, sign, d/time.Second, d%time.Second), nil
}

// expandEnum returns the name of the value that a text means, or nil. The text may be in any letter
// case and lack the prefix: "read committed" is ISOLATION_READ_COMMITTED.
func expandEnum(raw []byte, enum protoreflect.EnumDescriptor) []byte {
	var text string
	if json.Unmarshal(raw, &text) != nil {
		return nil
	}
	name := strings.ToUpper(strings.NewReplacer(" ", "_", "-", "_").Replace(text))
	prefix := strings.TrimSuffix(string(enum.Values().Get(0).Name()), "UNSPECIFIED")
	for _, full := range []string{name, prefix + name} {
		if enum.Values().ByName(protoreflect.Name(full)) != nil {
			return strconv.AppendQuote(nil, full)
		}
	}
	return nil
}

// describeValue completes the sentence "the value must be …".
func describeValue(field protoreflect.FieldDescriptor) string {
	switch field.Kind() {
	case protoreflect.MessageKind:
		return describeMessage(field.Message())
	case protoreflect.EnumKind:
		var names []string
		for i := 1; i < field.Enum().Values().Len(); i++ { // the first one is UNSPECIFIED
			names = append(names, strconv.Quote(string(field.Enum().Values().Get(i).Name())))
		}
		return "one of " + strings.Join(names, ", ")
	case protoreflect.BoolKind:
		return "true or false, without quotes"
	case protoreflect.StringKind:
		return "Unicode text in double quotes"
	case protoreflect.BytesKind:
		return "base64 in double quotes"
	case protoreflect.DoubleKind, protoreflect.FloatKind:
		return "a number"
	case protoreflect.Uint32Kind, protoreflect.Fixed32Kind:
		return fmt.Sprintf("a whole number between 0 and %d", uint32(math.MaxUint32))
	case protoreflect.Uint64Kind, protoreflect.Fixed64Kind:
		return fmt.Sprintf("a whole number between 0 and %d", uint64(math.MaxUint64))
	case protoreflect.Int32Kind, protoreflect.Sint32Kind, protoreflect.Sfixed32Kind:
		return "a whole number of 32 bits"
	default:
		return "a whole number of 64 bits"
	}
}

func describeMessage(m protoreflect.MessageDescriptor) string {
	switch m.FullName() {
	case sqlValueName:
		return `a number, a text, true, false, null, or one typed value such as {"int64": "30"} ` +
			`or {"bytes": "BASE64"}; send an array or a JSON document as a text`
	case durationName:
		return `a duration such as "30s", "500ms" or "5m"`
	case "google.protobuf.Timestamp":
		return `a time such as "2026-01-31T12:00:00Z"`
	}
	if m.Fields().Len() == 0 {
		return "the empty object {}"
	}
	return "an object in { }, whose fields are " + strings.Join(fieldNames(m), ", ")
}

func fieldNames(m protoreflect.MessageDescriptor) []string {
	names := make([]string, m.Fields().Len())
	for i := range names {
		names[i] = m.Fields().Get(i).JSONName()
	}
	return names
}
