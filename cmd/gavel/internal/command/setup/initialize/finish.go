package initialize

import (
	"context"
	"fmt"
	"slices"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/checkup"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/resource"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/internal/logstore"
	"github.com/gavel-tx/gavel/participant"
)

// listTasks returns what the operator must do before a transaction can commit.
func (s *setup) listTasks() []string {
	tasks := slices.Clone(s.plan.tasks)
	for _, d := range s.databases {
		if d.loginTask != "" && !slices.Contains(tasks, d.loginTask) {
			tasks = append(tasks, d.loginTask)
		}
	}
	return tasks
}

// formatCommand returns a command of gavel that uses the settings file.
func (s *setup) formatCommand(args ...string) string {
	return ui.ShellJoin(slices.Concat([]string{"gavel"}, args, []string{"--config", s.file})...)
}

func (s *setup) trialTask() string {
	return "Check the result with a trial commit:\n" + s.formatCommand("init") + " --apply"
}

func (s *setup) startTask() string {
	return "Start the coordinator, unless it is running:\n" + s.formatCommand("coordinator")
}

// finish follows a plan that was applied. It ends with a trial commit, or with what prevents one.
func (s *setup) finish(ctx context.Context) error {
	direct := slices.DeleteFunc(slices.Clone(s.databases), (*database).hasSidecar)
	for _, d := range direct {
		if err := s.checkLogin(ctx, d); err != nil {
			return err
		}
	}
	tasks := s.listTasks()
	if len(tasks) == 0 {
		code, err := s.checkResources(ctx, direct)
		if err != nil {
			return err
		}
		if code != exit.OK {
			tasks = []string{"Apply the fix below each FAIL."}
		}
	}
	if len(tasks) > 0 {
		s.printApplicationLines()
		printTasks(s.io.Out, "No transaction can commit yet. Left to do:",
			append(tasks, s.trialTask(), s.startTask()))
		return exit.Silent(exit.Failure)
	}
	isRunning, err := s.runTrial(ctx, direct)
	if err != nil {
		return err
	}
	if !isRunning {
		fmt.Fprintf(s.io.Out, "\nStart the coordinator:\n\n    %s\n",
			s.formatCommand("coordinator"))
	}
	if !isRunning && logstore.IsShared(s.set.Data) {
		fmt.Fprintf(s.io.Out, "\nStart a standby coordinator with these settings on another "+
			"machine.\nGive each coordinator its own address as --advertise. Then check both:"+
			"\n\n    %s\n", s.formatCommand("doctor"))
	}
	s.printApplicationLines()
	return nil
}

// checkResources prints the faults that the coordinator would find, as its role.
func (s *setup) checkResources(ctx context.Context, direct []*database) (exit.Code, error) {
	refs := map[string]string{}
	for _, d := range direct {
		refs[d.name] = d.ref
	}
	opened, err := resource.OpenAll(ctx, s.src, refs,
		resource.Options{ExperimentalMySQL: s.set.ExperimentalMySQL})
	if err != nil {
		return exit.Failure, err
	}
	faults := slices.DeleteFunc(checkup.CheckResources(ctx, s.timeout, opened),
		func(f checkup.Finding) bool {
			return f.Level != participant.LevelWarn.String() &&
				f.Level != participant.LevelFail.String()
		})
	if err := resource.CloseAll(opened); err != nil || len(faults) == 0 {
		return exit.OK, err
	}
	fmt.Fprintln(s.io.Out)
	return checkup.ExitCode(faults), checkup.Print(s.io, ui.Table, faults)
}
