package ui

import (
	"io"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// Suggester completes the commands that gavel suggests. Libraries and servers write "gavel tx show
// ID", because they do not know how the user reaches them. The Suggester adds the flags with which
// the running command found its coordinator, log and databases, so the suggestion can be pasted.
//
// A nil Suggester changes nothing.
type Suggester struct {
	// mu guards flags, and root, because cobra's lookups write to caches.
	mu   *sync.Mutex
	root *cobra.Command
	// flags has the values of each flag by its name. They contain no secrets.
	flags map[string][]string
	// transaction is the argument of a running gavel tx command. It replaces the word ID.
	transaction string
}

// carriedFlags returns the names of the flags that a suggestion inherits, in printing order. The
// --accept flags are left out, because each use needs the operator's decision.
func carriedFlags() []string {
	return []string{"config", "coordinator", "http", "replicas", "data", "witness", "resource",
		"application", "experimental-mysql", "tls", "tls-cert", "tls-key", "tls-ca", "insecure",
		"token"}
}

// resourceValue is the value of a flag that takes NAME=URL. Elsewhere, --resource is a filter and
// --application names a role.
type resourceValue interface{ RedactedArgs() []string }

// Bind takes the flags of the command that is about to run.
func (s *Suggester) Bind(running *cobra.Command) {
	*s = Suggester{mu: &sync.Mutex{}, root: running.Root(), flags: map[string][]string{}}
	if running.HasParent() && running.Parent().Name() == "tx" {
		s.transaction = running.Flags().Arg(0)
	}
	for _, name := range carriedFlags() {
		f := running.Flag(name)
		if f == nil && name == "application" {
			f = running.Flag("execute") // Doctor checks that URL like an application's.
		}
		if f == nil || !f.Changed {
			continue
		}
		value := f.Value.String()
		switch resources, ok := f.Value.(resourceValue); {
		case name != "config" && running.CommandPath() == "gavel init":
			// The file has the rest, and the URLs are an administrator's.
		case ok:
			s.flags[name] = resources.RedactedArgs()
		case name == "resource", name == "application", running.Name() == "participant":
		case name == "http" && running.Flag("coordinator") == nil: // It is a listener.
		case name == "http" && strings.Contains(value, "@"): // It is a misplaced URL.
		case name == "token" && !referencePattern.MatchString(value): // It may be the token.
		default:
			s.flags[name] = []string{value}
		}
	}
}

// SetFlag makes suggestions inherit a value that is not on the command line as it is.
func (s *Suggester) SetFlag(name, value string) {
	if s == nil || s.root == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.flags[name] = []string{value}
}

// WithFlags returns a Suggester that adds these flags instead.
func (s *Suggester) WithFlags(flags map[string][]string) *Suggester {
	if s == nil {
		return nil
	}
	return &Suggester{mu: s.mu, root: s.root, flags: flags}
}

var (
	referencePattern = regexp.MustCompile(`^(?i:env|file):[^:]+$`)
	commandPattern   = regexp.MustCompile("(?:^|[\\s`(])(gavel) [a-z]")
	// wordPattern matches the next word of a shell command.
	wordPattern = regexp.MustCompile("^ ((?:'[^']*'|\\\\'|[^\\s'`(#])+)")
	// prosePattern matches a word that continues a sentence, and the start of the next word.
	prosePattern = regexp.MustCompile(`^ [a-z]+[ '][A-Za-z]`)
	// placeholderPattern matches a flag's value that the user would have to fill in.
	placeholderPattern = regexp.MustCompile(`^(FILE|PLACE|[\w.-]+=URL)$`)
)

// InText completes each command in a sentence.
func (s *Suggester) InText(text string) string {
	var out strings.Builder
	for {
		at := commandPattern.FindStringSubmatchIndex(text)
		if at == nil {
			return out.String() + text
		}
		command, rest := s.complete(text[at[3]:], true)
		out.WriteString(text[:at[3]] + command)
		text = rest
	}
}

// Writer applies [Suggester.InText] to each write.
func (s *Suggester) Writer(w io.Writer) io.Writer { return suggestingWriter{s, w} }

type suggestingWriter struct {
	suggester *Suggester
	next      io.Writer
}

// Write implements io.Writer.
func (w suggestingWriter) Write(text []byte) (int, error) {
	if _, err := io.WriteString(w.next, w.suggester.InText(string(text))); err != nil {
		return 0, err
	}
	return len(text), nil
}

// InCommand completes a shell command. Commands of other programs stay as they are.
func (s *Suggester) InCommand(line string) string {
	if !strings.HasPrefix(line, "gavel ") {
		return line
	}
	command, rest := s.complete(strings.TrimPrefix(line, "gavel"), false)
	return "gavel" + command + rest
}

// FlagsFor returns the arguments that a top-level command inherits.
func (s *Suggester) FlagsFor(name string) []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.missingFlags(&suggestion{cmd: findSubcommand(s.root, name)})
}

// suggestion is a parsed command.
type suggestion struct {
	cmd *cobra.Command
	// words are all words after "gavel", still quoted.
	words []string
	// args are the positional arguments, and flags the names of the flags.
	args, flags []string
}

// complete parses the text after "gavel". It returns the completed command and the remaining text.
func (s *Suggester) complete(text string, isProse bool) (command, rest string) {
	if s == nil || s.root == nil {
		return "", text
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	c, rest := s.parse(text, isProse)
	if !c.inheritsFlags() {
		return text[:len(text)-len(rest)], rest
	}
	if missing := s.missingFlags(c); missing != nil {
		c.words = append(c.words, ShellJoin(missing...))
	}
	return " " + strings.Join(c.words, " "), rest
}

// parse reads words up to the end of the command, or up to "--". It drops replaceable flags.
func (s *Suggester) parse(text string, isProse bool) (c *suggestion, rest string) {
	c = &suggestion{cmd: s.root}
	for {
		word, after := cutWord(text, isProse)
		name, _, hasValue := strings.Cut(strings.TrimPrefix(word, "--"), "=")
		switch sub := findSubcommand(c.cmd, word); {
		case word == "" || word == "--":
			return c, text
		case sub != nil && c.args == nil:
			c.cmd = sub
		case strings.HasPrefix(word, "--"):
			if f := c.cmd.Flag(name); f != nil && f.NoOptDefVal == "" && !hasValue {
				var value string
				if value, after = cutWord(after, isProse); value == "" {
					return c, text
				}
				if s.canDrop(c.cmd, name, value, isProse) {
					text = strings.TrimPrefix(after, " ...")
					continue
				}
				word += " " + value
			}
			c.flags = append(c.flags, name)
		case isProse && (prosePattern.MatchString(text) || !c.takesArg(word)):
			return c, text
		default:
			if word == "ID" && s.transaction != "" {
				word = ShellJoin(s.transaction)
			}
			c.args = append(c.args, word)
		}
		c.words, text = append(c.words, word), after
	}
}

// cutWord returns the next word, or "". In prose, punctuation after a word ends the command.
func cutWord(text string, isProse bool) (word, rest string) {
	match := wordPattern.FindStringSubmatch(text)
	if match == nil {
		return "", text
	}
	if word = match[1]; isProse {
		word = strings.TrimRight(word, ".,;:)")
	}
	return word, text[1+len(word):]
}

func findSubcommand(parent *cobra.Command, name string) *cobra.Command {
	for _, sub := range parent.Commands() {
		if sub.Name() == name {
			return sub
		}
	}
	return nil
}

func (c *suggestion) takesArg(word string) bool {
	return !c.cmd.HasSubCommands() && c.cmd.ValidateArgs(append(slices.Clip(c.args), word)) == nil
}

// inheritsFlags reports whether the command works on the coordinator, log or databases that the
// running command uses. Commands that create them need other values.
func (c *suggestion) inheritsFlags() bool {
	if c.cmd.Flag("config") == nil || c.cmd.Hidden || slices.Contains(c.flags, "help") {
		return false
	}
	switch c.words[0] {
	case "init", "coordinator":
		return false
	case "log": // With the resources, init asks their witnesses whether a log was lost.
		return slices.Contains([]string{"accept", "adopt", "init"}, c.cmd.Name()) && c.args != nil
	}
	return !c.cmd.HasSubCommands() || c.cmd.Name() == "status"
}

// canDrop reports whether the suggestion is more useful without one of its flags.
func (s *Suggester) canDrop(cmd *cobra.Command, name, value string, isProse bool) bool {
	hasFile := s.flags["config"] != nil
	switch {
	case isProse:
		isKnown := hasFile || s.flags[name] != nil || name == "config" && s.flags["resource"] != nil
		return isKnown && placeholderPattern.MatchString(value) &&
			slices.Contains(carriedFlags(), name)
	case name != "config":
		return false
	case hasFile:
		return true
	}
	// The coordinator named its settings file, which may be on another machine. Only commands that
	// connect to the databases need it.
	_, err := os.Stat(strings.Trim(value, "'"))
	return err != nil && !namesResources(cmd.Flag("resource"))
}

func namesResources(f *pflag.Flag) bool {
	if f == nil {
		return false
	}
	_, ok := f.Value.(resourceValue)
	return ok
}

func (s *Suggester) missingFlags(c *suggestion) (args []string) {
	for _, name := range carriedFlags() {
		f := c.cmd.Flag(name)
		if f == nil || slices.Contains(c.flags, name) || name == "resource" && !namesResources(f) {
			continue
		}
		for _, value := range s.flags[name] {
			switch f.NoOptDefVal {
			case "":
				args = append(args, "--"+name, value)
			case value:
				args = append(args, "--"+name)
			default:
				args = append(args, "--"+name+"="+value)
			}
		}
	}
	return args
}
