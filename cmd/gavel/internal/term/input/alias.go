package input

import "github.com/spf13/pflag"

// AddAlias keeps the former name of a flag working. The help does not show the former name.
func AddAlias(fs *pflag.FlagSet, former, name string) {
	flag := fs.Lookup(name)
	alias := *flag
	alias.Name, alias.Hidden, alias.Value = former, true, aliasValue{flag.Value, flag}
	fs.AddFlag(&alias)
}

type aliasValue struct {
	pflag.Value
	flag *pflag.Flag
}

// Set marks the flag as given, so it overrides the settings file under either name.
func (a aliasValue) Set(text string) error {
	a.flag.Changed = true
	return a.Value.Set(text)
}
