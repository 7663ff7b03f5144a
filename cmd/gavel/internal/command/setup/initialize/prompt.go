package initialize

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"golang.org/x/term"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/resource"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/internal/base/dsn"
	"github.com/gavel-tx/gavel/internal/base/usertext"
)

// maxAnswerLen bounds an answer, in bytes.
const maxAnswerLen = 16 << 10

// prompter asks on standard error, so standard output has only the plan or the SQL.
type prompter struct {
	in  io.Reader
	out io.Writer
	// hasAsked is set once a question was answered.
	hasAsked bool
}

// newPrompter returns nil unless both standard input and standard error are a terminal.
func newPrompter(stdio ui.IO) *prompter {
	f, isFile := stdio.In.(*os.File)
	if !stdio.Terminal || stdio.In == nil || isFile && !term.IsTerminal(int(f.Fd())) {
		return nil
	}
	return &prompter{in: stdio.In, out: stdio.Err}
}

// ask returns one line. A secret one is not echoed. If ctx ends first, the read is left to the end
// of the process: a read from a terminal cannot be interrupted.
func (p *prompter) ask(ctx context.Context, question string, isSecret bool) (string, error) {
	read := p.readLine
	if f, isFile := p.in.(*os.File); isFile && isSecret {
		fd := int(f.Fd())
		state, err := term.GetState(fd)
		if err != nil {
			return "", err
		}
		defer fmt.Fprintln(p.out)
		defer func() { _ = term.Restore(fd, state) }() // ReadPassword may still be waiting.
		read = func() ([]byte, error) { return term.ReadPassword(fd) }
	}
	fmt.Fprint(p.out, question+" ")
	var line []byte
	done := make(chan error, 1)
	go func() {
		var err error
		line, err = read()
		done <- err
	}()
	select {
	case <-ctx.Done():
		return "", ctx.Err()
	case err := <-done:
		if err != nil {
			return "", exit.Usagef("Answer the question, or give the flags of gavel init --help.",
				"no answer was read: %v", err)
		}
	}
	p.hasAsked = true
	return strings.TrimRight(string(line), "\r"), nil
}

// readLine does not read ahead: the next answer may be a secret, which is read in another way.
func (p *prompter) readLine() (line []byte, err error) {
	for b := make([]byte, 1); len(line) < maxAnswerLen; line = append(line, b[0]) {
		if _, err := io.ReadFull(p.in, b); err != nil || b[0] == '\n' {
			return line, err
		}
	}
	return nil, errors.New("the line is too long")
}

// askValue repeats a question until check accepts the answer.
func (p *prompter) askValue(
	ctx context.Context, question string, isSecret bool, check func(string) error,
) (string, error) {
	for {
		answer, err := p.ask(ctx, question, isSecret)
		if err != nil {
			return "", err
		}
		answer = usertext.TrimValue(answer)
		if err = check(answer); err == nil {
			return answer, nil
		}
		exit.Print(p.out, err)
	}
}

func (p *prompter) askYesNo(ctx context.Context, question string) (bool, error) {
	answer, err := p.ask(ctx, question+" [y/N]", false)
	answer = strings.ToLower(usertext.TrimValue(answer))
	return answer == "y" || answer == "yes", err
}

// askResources fills refs.
func (p *prompter) askResources(
	ctx context.Context, src dsn.Source, refs map[string]string,
) error {
	question := "Name of the first database, as your application will call it (such as orders):"
	for {
		name, err := p.askValue(ctx, question, false, func(name string) error {
			if name == "" && len(refs) > 0 {
				return nil
			}
			return resource.CheckName(name)
		})
		if err != nil || name == "" {
			return err
		}
		refs[name], err = p.askValue(ctx, "URL of its administrator, or env:NAME (not shown):",
			true, func(ref string) error {
				_, err := resource.ResolveTarget(src, name, ref)
				return err
			})
		if err != nil {
			return err
		}
		question = "Name of the next database (Enter if there is none):"
	}
}

// askApplication offers the last answer, if there is one, as the default.
func (p *prompter) askApplication(ctx context.Context, name, last string) (string, error) {
	question := "Role that your application connects as at " + name
	if last != "" {
		question += " [" + last + "]"
	}
	role, err := p.askValue(ctx, question+":", false, func(role string) error {
		return checkRoleName("the answer", cmp.Or(role, last))
	})
	return cmp.Or(role, last), err
}
