package core

import (
	"fmt"
	"log/slog"
	"strings"

	"github.com/gavel-tx/gavel/coordinator/protocol"
)

// describeLosses describes the commits that failovers of a resource have lost, or returns "".
func (c *Core) describeLosses(resource string) string {
	var all []string
	for _, l := range c.machine.Losses(c.machine.RM(resource)) {
		all = append(all, l.String())
	}
	return strings.Join(all, "; ")
}

// LossRepair returns the commands that an operator runs after a failover has lost commits.
// The second command is in a shell comment, so pasting the line acknowledges nothing. The core does
// not know URL and PLACE; the binary replaces them with its own flags.
func LossRepair(resource string) string {
	args := resource + " --reason TEXT"
	if strings.HasPrefix(resource, "-") {
		args = "--reason TEXT -- " + resource
	}
	return fmt.Sprintf("gavel recover --restored %[1]s --resource %[1]s=URL --data PLACE  # "+
		"lists the transactions; after the repair: gavel resource acknowledge %s", resource, args)
}

// reportLosses logs the losses when they change, and once in each epoch.
func (mon *monitor) reportLosses() {
	losses := mon.c.describeLosses(mon.resource.Name)
	if losses != mon.reportedLosses && losses != "" {
		mon.c.logLine(slog.LevelError, "a failover has lost commits, or may have", "resource",
			mon.resource.Name, "what", losses, "fix", LossRepair(mon.resource.Name))
	}
	mon.reportedLosses = losses
}

// AcknowledgeLoss clears the loss alarms of a resource, and returns their text. The caller must
// make the change durable with an audit entry.
func (c *Core) AcknowledgeLoss(resource string) (closed string, err error) {
	if c.byName[resource] == nil {
		return "", unknownResourceError(resource)
	}
	if closed = c.describeLosses(resource); closed != "" {
		c.machine.Step(protocol.AcknowledgeLoss{RM: c.machine.RM(resource)})
	}
	return closed, nil
}
