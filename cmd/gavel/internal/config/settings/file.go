package settings

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/goccy/go-yaml"
	"github.com/goccy/go-yaml/ast"
	"github.com/spf13/pflag"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/input"
	"github.com/gavel-tx/gavel/internal/base/userfile"
	"github.com/gavel-tx/gavel/internal/base/usertext"
	"github.com/gavel-tx/gavel/internal/base/usertext/guess"
)

// maxFileSize bounds a settings file, in bytes.
const maxFileSize = 1 << 20

// Load reads a settings file on top of the defaults. Each value goes through the flag of its name,
// so that the file takes what the command line takes. The error has every fault, with its line.
func Load(path string) (Coordinator, error) { return loadOnto(Defaults(), path) }

func loadOnto(c Coordinator, path string) (Coordinator, error) {
	text, err := readFile(path)
	if err != nil {
		return Coordinator{}, err
	}
	flags := pflag.NewFlagSet(path, pflag.ContinueOnError)
	c.AddFlags(flags)
	c.addKeys(flags)
	if faults := applyYAML(text, flags); len(faults) > 0 {
		return Coordinator{}, formatFaults(path, faults)
	}
	return c, nil
}

func readFile(path string) (string, error) {
	body, err := userfile.Read(path, maxFileSize)
	if err != nil {
		return "", &exit.Error{Code: exit.Usage, What: err.Error(), Err: err}
	}
	text, err := usertext.DecodeText(body)
	if err != nil {
		return "", exit.Usagef("", "%s: %v", path, err)
	}
	return text, nil
}

// applyYAML gives every value of the text to its flag.
func applyYAML(text string, flags *pflag.FlagSet) []fault {
	body, err := input.ParseYAML(text)
	if err != nil {
		return []fault{syntaxFault(err, text, flags)}
	}
	if body == nil {
		return nil
	}
	input.AcceptBoolWords(flags)
	var values yaml.MapSlice
	if err := yaml.NodeToValue(body, &values, yaml.UseOrderedMap()); err != nil {
		return []fault{syntaxFault(err, text, flags)}
	}
	nodes := map[string]*ast.MappingValueNode{}
	if m, ok := body.(ast.MapNode); ok {
		for entries := m.MapRange(); entries.Next(); {
			nodes[entries.Key().GetToken().Value] = entries.KeyValue()
		}
	}
	var faults []fault
	for _, v := range values {
		e := entry{name: fmt.Sprint(v.Key), value: v.Value, node: nodes[fmt.Sprint(v.Key)]}
		faults = append(faults, e.setFlag(flags)...)
	}
	return faults
}

// entry is a key of the file with its value.
type entry struct {
	name  string
	value any
	// node is where they stand. It is nil for what an alias brought in.
	node *ast.MappingValueNode
}

// flagArg is an argument that the flag would have on the command line, and the number of the item
// of the value that it comes from.
type flagArg struct {
	text string
	item int
}

func (e entry) setFlag(flags *pflag.FlagSet) []fault {
	flag := flags.Lookup(e.name)
	if flag == nil {
		return []fault{e.unknownKeyFault(flags)}
	}
	args, err := e.toFlagArgs(flag.Value)
	if err != nil {
		return []fault{{line: e.lineOf(0), key: e.name, message: err.Error()}}
	}
	var faults []fault
	for _, p := range args {
		var err error
		if named, ok := flag.Value.(pairValue); ok {
			err = named.validatePair(p.text)
		} else if !strings.HasPrefix(p.text, "env:") && !strings.HasPrefix(p.text, "~") {
			err = usertext.CheckExpanded(p.text)
		}
		if err == nil {
			err = input.RedactFlagError(flag, flag.Value.Set(p.text))
		}
		if err != nil {
			cause := exit.Classify(err)
			faults = append(faults, fault{line: e.lineOf(p.item), key: e.name, message: cause.What,
				advice: cause.Do})
		}
	}
	return faults
}

// keyPattern is what a misspelt key looks like.
var keyPattern = regexp.MustCompile(`^[A-Za-z][A-Za-z0-9_.-]*$`)

// unknownKeyFault is the fault of a key that is no flag. A key is shown only where it begins its
// line and is one word: elsewhere it may be a part of a URL, or of a password with a comma in it.
func (e entry) unknownKeyFault(flags *pflag.FlagSet) fault {
	var names []string
	flags.VisitAll(func(f *pflag.Flag) { names = append(names, f.Name) })
	f := fault{line: e.lineOf(-1), message: "unknown key", advice: guess.DidYouMean(e.name, names)}
	if f.advice == "" {
		f.advice = "Keys are the flags of gavel coordinator --help. Indent the entries of a key " +
			"below it."
	}
	if e.node != nil && e.node.Key.GetToken().Position.Column == 1 &&
		keyPattern.MatchString(e.name) {
		f.message = fmt.Sprintf("unknown key %q", e.name)
	}
	return f
}

// lineOf returns the line of the i-th item of the value, and that of the key for -1. It is 0 if
// that is not known.
func (e entry) lineOf(i int) int {
	if e.node == nil {
		return 0
	}
	at := e.node.Value.GetToken()
	switch v := e.node.Value.(type) {
	case *ast.SequenceNode:
		if 0 <= i && i < len(v.Values) {
			at = v.Values[i].GetToken()
		}
	case *ast.MappingNode:
		if 0 <= i && i < len(v.Values) {
			at = v.Values[i].Key.GetToken()
		}
	}
	if i < 0 {
		at = e.node.Key.GetToken()
	}
	return at.Position.Line
}

// pairValue is the value of a flag that is given as NAME=VALUE. It says what is wrong with a text
// that Set would keep for later, because Set's errors are shown with the text.
type pairValue interface{ validatePair(text string) error }

// toFlagArgs returns the arguments that the flag would have on the command line. What may be given
// several times is a list; what has names is a mapping, or a list as of arguments.
func (e entry) toFlagArgs(flag pflag.Value) ([]flagArg, error) {
	_, isNamed := flag.(pairValue)
	_, several := flag.(pflag.SliceValue)
	var args []flagArg
	switch v := e.value.(type) {
	case nil:
		if flag.Type() == "duration" {
			return []flagArg{{}}, nil
		}
	case yaml.MapSlice:
		if !isNamed {
			return nil, errors.New("the value must be a single value or a list, not a mapping")
		}
		for i, item := range v {
			text, err := formatPair(item)
			if err != nil {
				return nil, err
			}
			args = append(args, flagArg{text, i})
		}
	case []any:
		if !isNamed && !several {
			return nil, errors.New("the value must be a single value, not a list")
		}
		for i, item := range v {
			inner, err := entry{value: item}.toFlagArgs(flag)
			if err != nil {
				return nil, err
			}
			for _, p := range inner {
				args = append(args, flagArg{p.text, i})
			}
		}
	default:
		args = []flagArg{{text: fmt.Sprint(v)}}
	}
	return args, nil
}

// formatPair returns NAME=URL, or NAME if there is no URL. For YAML, "env: BANK_A" with a space is
// a mapping.
func formatPair(item yaml.MapItem) (string, error) {
	switch v := item.Value.(type) {
	case nil:
		return fmt.Sprint(item.Key), nil
	case yaml.MapSlice:
		if len(v) == 1 && (v[0].Key == "env" || v[0].Key == "file") {
			if name, ok := v[0].Value.(string); ok {
				return fmt.Sprintf("%v=%v:%s", item.Key, v[0].Key, name), nil
			}
		}
	case []any:
	default:
		return fmt.Sprintf("%v=%v", item.Key, v), nil
	}
	return "", errors.New("each name must have one URL on its line, as in bank_a: env:COORD_A")
}

// fault is what is wrong at a line of the file, and what to do about it. No part of it repeats a
// value, nor a line: any of them may hold a password, in a form that no pattern finds.
type fault struct {
	// line counts from 1. It is 0 where it is not known.
	line int
	// key is the name of the flag that the line sets, if it sets one.
	key             string
	message, advice string
}

// syntaxAdvice is what to do about most lines that are no YAML.
const syntaxAdvice = "Write KEY: VALUE with a space after the colon, use the same indent for " +
	"entries of one key, and quote values with special characters."

// quotedPattern is how the parser repeats parts of the file: as Go quotes them.
var quotedPattern = regexp.MustCompile(`"(\\.|[^"\\])*"`)

// syntaxFault is the fault that keeps the file from being read at all.
func syntaxFault(err error, text string, flags *pflag.FlagSet) fault {
	if plain, ok := errors.AsType[*input.LineError](err); ok {
		return fault{line: plain.Line, message: plain.Message}
	}
	yamlErr, ok := errors.AsType[yaml.Error](err)
	if !ok || yamlErr.GetToken() == nil {
		return fault{message: "the file is not valid YAML", advice: syntaxAdvice}
	}
	f := fault{line: yamlErr.GetToken().Position.Line, advice: syntaxAdvice}
	f.message = quotedPattern.ReplaceAllStringFunc(yamlErr.GetMessage(), func(part string) string {
		if flags.Lookup(strings.Trim(part, `"`)) != nil {
			return part
		}
		return "…"
	})
	if lines := strings.Split(text, "\n"); f.line <= len(lines) {
		key, _, _ := strings.Cut(lines[f.line-1], ":")
		if flags.Lookup(usertext.TrimValue(key)) != nil {
			f.key = usertext.TrimValue(key)
		}
	}
	if strings.Contains(f.message, "\t") {
		f.advice = "Indent with spaces: YAML does not allow tabs."
	}
	return f
}

// formatFaults names the line and the key of every fault.
func formatFaults(path string, faults []fault) error {
	slices.SortStableFunc(faults, func(a, b fault) int { return cmp.Compare(a.line, b.line) })
	var what, do []string
	for _, f := range faults {
		place := path
		if f.line > 0 {
			place += fmt.Sprintf(" line %d", f.line)
		}
		if f.key != "" {
			place += ": " + f.key
		}
		what = append(what, place+": "+f.message)
		if f.advice != "" && !slices.Contains(do, f.advice) {
			do = append(do, f.advice)
		}
	}
	return exit.Usagef(strings.Join(do, " "), "%s", strings.Join(what, "\n"))
}
