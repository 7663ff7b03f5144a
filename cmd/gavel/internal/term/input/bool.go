package input

import (
	"strconv"

	"github.com/spf13/pflag"

	"github.com/gavel-tx/gavel/internal/base/usertext"
)

// AcceptBoolWords makes the boolean flags of a set take what [usertext.ParseBool] takes.
func AcceptBoolWords(fs *pflag.FlagSet) {
	fs.VisitAll(func(f *pflag.Flag) {
		if _, isWrapped := f.Value.(boolValue); !isWrapped && f.Value.Type() == "bool" {
			f.Value = boolValue{f.Value}
		}
	})
}

type boolValue struct{ pflag.Value }

// IsBoolFlag keeps "(default false)" out of the help.
func (boolValue) IsBoolFlag() bool { return true }

func (b boolValue) Set(text string) error {
	value, err := usertext.ParseBool(text)
	if err != nil {
		return err
	}
	return b.Value.Set(strconv.FormatBool(value))
}
