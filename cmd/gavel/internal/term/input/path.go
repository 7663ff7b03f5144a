// Package input reads the values of flags and of YAML files. Both take the same forms.
package input

import (
	"github.com/spf13/pflag"

	"github.com/gavel-tx/gavel/internal/base/usertext"
)

// PathVar is pflag's StringVar for the path of a file or a directory: see [usertext.ExpandPath].
func PathVar(fs *pflag.FlagSet, p *string, name, value, usage string) {
	*p = value
	ParsedVar(fs, p, name, usage, usertext.ExpandPath)
}

// ParsedVar adds a flag whose value is what parse makes of its text.
func ParsedVar(
	fs *pflag.FlagSet, p *string, name, usage string, parse func(string) (string, error),
) {
	fs.Var(&parsedValue{p, parse}, name, usage)
}

type parsedValue struct {
	value *string
	parse func(string) (string, error)
}

func (r *parsedValue) String() string { return *r.value }

// Type is that of pflag's strings.
func (r *parsedValue) Type() string { return "string" }

func (r *parsedValue) Set(text string) error {
	value, err := r.parse(text)
	if err == nil {
		*r.value = value
	}
	return err
}
