// Package status is `gavel status`: the console's overview in a few lines.
package status

import (
	"github.com/spf13/cobra"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/reach"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/scrape"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/internal/coordinator/health"
)

const long = `Show the health of the coordinator. For each incident, the output says what is
wrong, when it began, whether data is safe, and which command to run. The console, gavel status top,
gavel status check and the alerts report the same incidents.

Exit codes: 0 healthy, 1 not healthy, 3 no coordinator at these addresses is deciding
transactions.`

// answer is the output. Its JSON is part of the contract.
type answer struct {
	health.Report

	Coordinators []scrape.Process `json:"coordinators"`
}

// Command is `gavel status`.
func Command(io ui.IO) *cobra.Command {
	var coordinators scrape.Coordinators
	format, details := ui.Table, false
	cmd := &cobra.Command{
		Use:   "status",
		Short: "Show the coordinator's health, and how to fix problems",
		Long:  long,
		Example: `  gavel status
  gavel status --config /etc/gavel/coordinator.yaml --details
  gavel status --http g1:7441,g2:7441,g3:7441 -o json`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			report, asked, err := coordinators.Verdict(cmd.Context(), io.Now())
			// Programs get their JSON even for a wrong address.
			if err != nil && (format == ui.Table || !reach.IsMismatch(err)) {
				return err
			}
			a := answer{report, asked}
			if format == ui.Table {
				a.write(io, details)
			} else if err := ui.WriteJSON(io.Out, a); err != nil {
				return err
			}
			return exitError(report)
		},
	}
	fs := cmd.Flags()
	fs.BoolVar(&details, "details", false, "show the errors that led to each incident")
	fs.VarP(&format, "output", "o", "output format")
	coordinators.AddFlags(fs, io.Getenv)
	return cmd
}

func exitError(r health.Report) error {
	switch {
	case !r.IsDeciding():
		return exit.Silent(exit.Unreachable)
	case r.State != health.OK:
		return exit.Silent(exit.Failure)
	}
	return nil
}
