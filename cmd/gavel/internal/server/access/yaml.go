package access

import (
	"errors"
	"fmt"
	"reflect"
	"strings"

	"github.com/goccy/go-yaml"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/input"
	"github.com/gavel-tx/gavel/internal/base/usertext/guess"
)

// decodePolicy reads the text strictly. Its error repeats no value: one may be a token.
func decodePolicy(text string) (f policyFile, err error) {
	body, err := input.ParseYAML(text)
	if err == nil && body != nil {
		err = yaml.NodeToValue(body, &f, yaml.Strict())
	}
	if _, isPlain := errors.AsType[*input.LineError](err); err == nil || isPlain {
		return f, err
	}
	yamlErr, ok := errors.AsType[yaml.Error](err)
	if !ok || yamlErr.GetToken() == nil {
		return f, errors.New("the file is not valid YAML")
	}
	fault := &input.LineError{Line: yamlErr.GetToken().Position.Line}
	line := ""
	if lines := strings.Split(text, "\n"); 0 < fault.Line && fault.Line <= len(lines) {
		line = lines[fault.Line-1]
	}
	fault.Message = describeFault(yamlErr, line)
	return f, fault
}

// describeFault shows the right form of the line at which the decoder has stopped.
func describeFault(err yaml.Error, line string) string {
	if _, ok := errors.AsType[*yaml.UnknownFieldError](err); ok {
		if name := guess.Closest(err.GetToken().Value, fieldNames()); name != "" &&
			name != err.GetToken().Value {
			return fmt.Sprintf("the field is unknown; did you mean %q?", name)
		}
		return "the field is unknown here; check its name and its indent"
	}
	if bad, ok := errors.AsType[*yaml.TypeError](err); ok {
		switch bad.DstType.Kind() {
		case reflect.Int, reflect.Float64:
			return "the value must be a number, such as 100"
		case reflect.String:
			return "the value must be a single text"
		}
	}
	switch indent := line[:len(line)-len(strings.TrimLeft(line, " \t"))]; {
	case strings.Contains(indent, "\t"):
		return "indent with spaces: YAML does not allow tabs"
	case strings.Contains(line, "*") && !strings.ContainsAny(line, `"'`):
		return `a name with * must stand in straight quotes, as in ["*"]`
	}
	return "the line has another form than expected; write each name once, as in " +
		"shop: {role: client, resources: [bank_a, bank_b]}"
}

// fieldNames returns the fields of all sections.
func fieldNames() (names []string) {
	for _, section := range []any{policyFile{}, ruleSpec{}, issuerSpec{}} {
		for field := range reflect.TypeOf(section).Fields() {
			names = append(names, field.Tag.Get("yaml"))
		}
	}
	return names
}
