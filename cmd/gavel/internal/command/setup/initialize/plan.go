package initialize

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"strings"
	"time"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
)

// plan is what a run would do, in order.
type plan struct {
	sections []*section
	// tasks are for the operator: restarts, and settings that the administrator may not change.
	tasks []string
	// obstacles keep the plan from running. Each obstacle ends with its fix.
	obstacles []string
}

// section is the part of a plan about one resource, the log, the certificates or the settings.
type section struct {
	name, about string
	steps       []step
	// script is its SQL. It does not depend on the steps, so it also fits another environment.
	script string
}

// step is one line of the plan. Without run, it only says what is kept.
type step struct {
	verb, object string
	run          func(context.Context) error
}

func (p *plan) addSection(name, about string) *section {
	s := &section{name: name, about: about}
	p.sections = append(p.sections, s)
	return s
}

func (s *section) add(verb, object string, run func(context.Context) error) {
	s.steps = append(s.steps, step{verb, object, run})
}

func (s *section) keep(object string) { s.add("keep", object, nil) }

// note adds advice. A command in the text has its own line, so it can be copied.
func (s *section) note(text string) { s.add("note", text, nil) }

func (p *plan) refuse(sec *section, reason string) {
	if obstacle := sec.name + ": " + reason; !slices.Contains(p.obstacles, obstacle) {
		p.obstacles = append(p.obstacles, obstacle)
	}
}

// addSQL appends statements to the script.
func (s *section) addSQL(statements ...string) {
	for _, statement := range statements {
		s.script += strings.TrimSuffix(statement, ";") + ";\n"
	}
}

// addComment appends one line to the script, whatever the text contains.
func (s *section) addComment(text string) { s.script += "-- " + ui.SanitizeLine(text) + "\n" }

func (p *plan) countChanges() (n int) {
	for _, s := range p.sections {
		for _, step := range s.steps {
			if step.run != nil {
				n++
			}
		}
	}
	return n
}

// dropKept leaves only changes, notes, and steps that show a command.
func (p *plan) dropKept() {
	p.sections = slices.DeleteFunc(p.sections, func(s *section) bool {
		s.steps = slices.DeleteFunc(s.steps, func(one step) bool {
			return one.verb == "keep" && !strings.Contains(one.object, "\n")
		})
		return len(s.steps) == 0
	})
}

func (p *plan) print(w io.Writer) {
	for i, s := range p.sections {
		if i > 0 {
			fmt.Fprintln(w)
		}
		fmt.Fprintf(w, "%s: %s\n", s.name, ui.SanitizeLine(s.about))
		for _, step := range s.steps {
			fmt.Fprintf(w, "  %-7s  %s\n", step.verb, indentLines(step.object, 13))
		}
	}
}

// indentLines sanitizes a text, and indents all lines after the first.
func indentLines(text string, width int) string {
	lines := strings.Split(text, "\n")
	for i, line := range lines {
		lines[i] = ui.SanitizeLine(line)
	}
	return strings.Join(lines, "\n"+strings.Repeat(" ", width))
}

func (p *plan) printSQL(w io.Writer) {
	for _, obstacle := range p.obstacles {
		for line := range strings.SplitSeq("WARNING: "+obstacle, "\n") {
			fmt.Fprintln(w, "--", ui.SanitizeLine(line))
		}
	}
	for _, s := range p.sections {
		if s.script != "" {
			fmt.Fprintf(w, "-- %s: %s\n%s\n", s.name, ui.SanitizeLine(s.about), s.script)
		}
	}
}

// describeNextRun is the last line of a plan that is only shown.
func (p *plan) describeNextRun(isRemoval bool) string {
	if p.countChanges() == 0 && isRemoval {
		return "There is nothing to remove."
	}
	if p.countChanges() == 0 {
		return "There is nothing to change. With --apply, the command checks the set-up and " +
			"makes a trial commit."
	}
	return "Nothing was changed. Add --apply to carry this out, or --sql to print its SQL."
}

// apply stops at the first step that fails.
func (p *plan) apply(ctx context.Context, w io.Writer, timeout time.Duration) error {
	done, total := 0, p.countChanges()
	for _, s := range p.sections {
		for _, step := range s.steps {
			if step.run == nil {
				continue
			}
			stepCtx, cancel := context.WithTimeout(ctx, timeout)
			err := step.run(stepCtx)
			cancel()
			if err != nil {
				e := *exit.Classify(err)
				if errors.Is(err, fs.ErrExist) {
					e.Do = "Another gavel init may be running. Let it end, and run this again."
				}
				e.Data = fmt.Sprintf("%d of %d steps are done, and stay. The next run goes on "+
					"with %s: %s %s.", done, total, s.name, step.verb, step.object)
				return &e
			}
			done++
		}
	}
	if total == 0 {
		fmt.Fprintln(w, "\nThere was nothing to change.")
	} else {
		fmt.Fprintln(w, "\nThe plan is carried out.")
	}
	return nil
}

func printTasks(w io.Writer, title string, tasks []string) {
	if len(tasks) > 0 {
		fmt.Fprintln(w, "\n"+title)
	}
	for i, task := range tasks {
		fmt.Fprintf(w, "  %d. %s\n", i+1, indentLines(task, 5))
	}
}
