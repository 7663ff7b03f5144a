package log

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/settings"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/internal/logstore"
)

// withPlaceArg completes a command on the log at one place.
func withPlaceArg(
	cmd *cobra.Command, run func(context.Context, string, ui.Format) error,
) *cobra.Command {
	return withPlaceOrFile(cmd, &settings.File{}, "the log if PLACE is not given", run)
}

// withPlaceOrFile is withPlaceArg for a command that takes more from the settings file: use.
func withPlaceOrFile(
	cmd *cobra.Command, file *settings.File, use string,
	run func(context.Context, string, ui.Format) error,
) *cobra.Command {
	format := ui.Table
	cmd.Args = placeArgs(1, file)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		args, err := completeArgs(args, 1, file)
		if err != nil {
			return err
		}
		at, err := parsePlace(args[0])
		if err != nil {
			return err
		}
		return run(cmd.Context(), at, format)
	}
	cmd.Flags().VarP(&format, "output", "o", "output format")
	file.AddFlag(cmd.Flags(), use)
	return cmd
}

// placeArgs accepts n places, of which a settings file may give the first.
func placeArgs(n int, file *settings.File) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if file.Path != "" && len(args) == n-1 {
			return nil
		}
		return cobra.ExactArgs(n)(cmd, args)
	}
}

// completeArgs returns n places: args, after the log of the settings file if one is missing.
func completeArgs(args []string, n int, file *settings.File) ([]string, error) {
	set, err := file.Load()
	switch {
	case err != nil || len(args) == n:
		return args, err
	case set.Data == "":
		return nil, exit.Usagef("Give the place of the log: "+logstore.Usage+".",
			"%s has no key data",
			file.Path)
	}
	return append([]string{set.Data}, args...), nil
}
