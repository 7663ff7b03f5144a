package web

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/gavel-tx/gavel/internal/base/usertext/guess"
)

// unmarshalJSON decodes a request in protobuf's JSON format. Short forms are expanded only if that
// fails, so they cannot change the meaning of a valid request. An error names the field and its
// expected format, and never echoes a value.
func unmarshalJSON(body []byte, m proto.Message) error {
	if protojson.Unmarshal(body, m) == nil {
		return nil
	}
	text, err := decodeBody(body)
	if err != nil {
		return err
	}
	text, err = rewriteMessage(bytes.TrimSpace(text), m.ProtoReflect(), "")
	if err != nil {
		return err
	}
	return protojson.Unmarshal(text, m)
}

// rewriteMessage returns valid JSON in protobuf's form for messages of the type of m. The path is
// empty for the request. Values stay raw text: decoding would round numbers, and would replace
// broken characters that must be refused. No request contains its own type, which bounds the depth.
func rewriteMessage(raw []byte, m protoreflect.Message, path string) ([]byte, error) {
	dec := json.NewDecoder(bytes.NewReader(raw))
	if first, err := dec.Token(); err != nil || first != json.Delim('{') {
		if path == "" {
			path = "the request"
		}
		return nil, fmt.Errorf("%s must be %s", path, describeMessage(m.Descriptor()))
	}
	var members [][]byte
	var seen []protoreflect.FieldDescriptor
	for dec.More() {
		key, keyErr := dec.Token()
		var value json.RawMessage
		if err := errors.Join(keyErr, dec.Decode(&value)); err != nil {
			return nil, err
		}
		field, err := findField(m.Descriptor(), fmt.Sprint(key), path)
		if err != nil {
			return nil, err
		}
		at := strings.TrimPrefix(path+"."+field.JSONName(), ".")
		if slices.Contains(seen, field) {
			return nil, fmt.Errorf("%s is given twice", at)
		}
		seen = append(seen, field)
		if value, err = rewriteField(value, m, field, at); err != nil {
			return nil, err
		}
		members = append(members, fmt.Appendf(nil, "%q:%s", field.JSONName(), value))
	}
	return fmt.Appendf(nil, "{%s}", bytes.Join(members, []byte(","))), nil
}

func findField(
	m protoreflect.MessageDescriptor, key, path string,
) (protoreflect.FieldDescriptor, error) {
	if field := m.Fields().ByJSONName(key); field != nil {
		return field, nil
	}
	if field := m.Fields().ByTextName(key); field != nil {
		return field, nil
	}
	if path != "" {
		path = " in " + path
	}
	const maxKey = 64 // bounds the work of the guess
	names := fieldNames(m)
	if name := guess.Closest(key[:min(len(key), maxKey)], names); name != "" {
		return nil, fmt.Errorf("unknown field %.40q%s; did you mean %q?", key, path, name)
	}
	return nil, fmt.Errorf("unknown field %.40q%s; expected %s", key, path, describeMessage(m))
}

func rewriteField(
	raw []byte, parent protoreflect.Message, field protoreflect.FieldDescriptor, path string,
) ([]byte, error) {
	if string(raw) == "null" {
		return raw, nil
	}
	if !field.IsList() {
		return rewriteValue(raw, parent, field, path)
	}
	items, isList := splitList(raw)
	isLong := len(items) > maxRewrittenItems
	switch {
	case isLong && (field.Message() != nil || field.Enum() != nil):
		return nil, fmt.Errorf("%s must have at most %d items", path, maxRewrittenItems)
	case isLong && isValid(raw[1:len(raw)-1], parent, field):
		return raw, nil // Scalars have no short forms, so one check covers all items.
	case isLong || !isList:
		return nil, fmt.Errorf("%s must be a list in [ ], of which each item is %s", path,
			describeValue(field))
	}
	out := make([][]byte, len(items))
	for i, item := range items {
		var err error
		out[i], err = rewriteValue(item, parent, field, fmt.Sprintf("%s[%d]", path, i))
		if err != nil {
			return nil, err
		}
	}
	return fmt.Appendf(nil, "[%s]", bytes.Join(out, []byte(","))), nil
}

// maxRewrittenItems is the API's highest limit for a list of messages. Rewriting an item costs far
// more than parsing it, so longer lists are rejected first.
const maxRewrittenItems = 256

// splitList returns the items of a JSON array. It stops at the first item beyond the limit.
func splitList(raw []byte) (items []json.RawMessage, isList bool) {
	dec := json.NewDecoder(bytes.NewReader(raw))
	if first, err := dec.Token(); err != nil || first != json.Delim('[') {
		return nil, false
	}
	for dec.More() && len(items) <= maxRewrittenItems {
		var item json.RawMessage
		if dec.Decode(&item) != nil {
			return nil, false
		}
		items = append(items, item)
	}
	return items, true
}

// rewriteValue rewrites the value of a field, or one item of it if it is a list.
func rewriteValue(
	raw []byte, parent protoreflect.Message, field protoreflect.FieldDescriptor, path string,
) (out []byte, err error) {
	if isValid(raw, parent, field) {
		return raw, nil
	}
	switch name := messageName(field); {
	case name == sqlValueName:
		out = expandSQLValue(raw)
	case name == durationName:
		if out, err = expandDuration(raw); err != nil {
			return nil, fmt.Errorf("%s %w", path, err)
		}
	case field.Enum() != nil:
		out = expandEnum(raw, field.Enum())
	case name != "" && name.Parent() != durationName.Parent():
		if field.IsList() {
			return rewriteMessage(raw, parent.NewField(field).List().NewElement().Message(), path)
		}
		return rewriteMessage(raw, parent.NewField(field).Message(), path)
	}
	if out == nil || !isValid(out, parent, field) {
		return nil, fmt.Errorf("%s must be %s", path, describeValue(field))
	}
	return out, nil
}

// isValid reports whether protojson accepts the value for the field, or as an item of it.
func isValid(raw []byte, parent protoreflect.Message, field protoreflect.FieldDescriptor) bool {
	format := "{%q:%s}"
	if field.IsList() {
		format = "{%q:[%s]}"
	}
	alone := fmt.Appendf(nil, format, field.JSONName(), raw)
	return protojson.Unmarshal(alone, parent.New().Interface()) == nil
}

// messageName is empty unless the values of the field are messages.
func messageName(field protoreflect.FieldDescriptor) protoreflect.FullName {
	if field.Message() == nil {
		return ""
	}
	return field.Message().FullName()
}
