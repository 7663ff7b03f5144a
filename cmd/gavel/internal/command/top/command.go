// Package top is `gavel status top`: what a running coordinator does at this moment.
package top

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"sync"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/term"
	"google.golang.org/protobuf/encoding/protojson"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/scrape"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/input"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/keys"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/internal/coordinator/server/web"
	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
)

// options are what the command was told.
type options struct {
	coordinators scrape.Coordinators
	interval     time.Duration
	once         bool
	format       ui.Format
}

// Command is `gavel status top`.
func Command(io ui.IO) *cobra.Command {
	o := &options{format: ui.Table}
	cmd := &cobra.Command{
		Use:   "top",
		Short: "Watch rates, latencies, databases and the oldest transactions",
		Long: `Show a live view of the coordinator: its health, transactions per second, commit
latency, the state of each database, and the longest-running transactions. Press q to quit.`,
		Example: `  gavel status top
  gavel status top --http g1:7441,g2:7441,g3:7441
  gavel status top --once -o json`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if o.interval <= 0 {
				return exit.Usagef("", "--every must be positive (got %v)", o.interval)
			}
			ctx, stop := o.endOnKey(cmd.Context(), io)
			defer stop()
			return o.run(ctx, io)
		},
	}
	fs := cmd.Flags()
	input.DurationVar(fs, &o.interval, "every", 2*time.Second,
		"time between updates, over which latencies are measured")
	fs.BoolVar(&o.once, "once", false, "print one measurement, and exit")
	fs.VarP(&o.format, "output", "o", "output format")
	o.coordinators.AddFlags(fs, io.Getenv)
	return cmd
}

// endOnKey returns a context that the key q ends. stop restores the terminal.
func (o *options) endOnKey(parent context.Context, io ui.IO) (ctx context.Context, stop func()) {
	if o.once {
		return parent, func() {}
	}
	ctx, cancel := context.WithCancel(parent)
	pressed, stopReading := keys.Read(io)
	var wg sync.WaitGroup
	wg.Go(func() {
		for ctx.Err() == nil {
			select {
			case key := <-pressed:
				if key == 'q' || key == 'Q' {
					cancel()
				}
			case <-ctx.Done():
			}
		}
	})
	return ctx, func() {
		cancel()
		wg.Wait()
		stopReading()
	}
}

// run measures until ctx ends. When the coordinator ends, it waits for the next owner of the log.
func (o *options) run(ctx context.Context, io ui.IO) error {
	for first := true; ; first = false {
		c, err := o.coordinators.FindOwner(ctx)
		if err == nil {
			err = o.measureLoop(ctx, io, c)
			c.Close()
		} else if first && (o.once || ctx.Err() == nil) {
			return err
		}
		if o.once {
			return err
		}
		if ctx.Err() == nil {
			// The last screen may say that all is well.
			if o.clearScreen(io) {
				ui.WriteVerdict(io, o.coordinators.NoAnswer(err, io.Now()), false)
			} else {
				fmt.Fprintln(io.Err, exit.Classify(err).What)
			}
		}
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(o.interval):
		}
	}
}

// measureLoop measures one coordinator, once or until it does not answer.
func (o *options) measureLoop(ctx context.Context, io ui.IO, c *scrape.Client) error {
	for {
		v, err := o.measure(ctx, io, c)
		if err == nil {
			err = o.printView(io, v)
		}
		if err != nil || o.once {
			return err
		}
	}
}

// measure reads the metrics again after the interval.
func (o *options) measure(ctx context.Context, io ui.IO, c *scrape.Client) (view, error) {
	before, begun := c.Metrics, io.Now()
	select {
	case <-ctx.Done():
		return view{}, context.Cause(ctx)
	case <-time.After(o.interval):
	}
	after, err := c.Scrape(ctx)
	if err != nil {
		return view{}, fmt.Errorf("%s: %w", c.Addr, err)
	}
	c.Metrics = after
	v := newView(before, after, io.Now().Sub(begun))
	v.Address = c.Addr
	report, err := c.Health(ctx)
	if err != nil {
		return view{}, fmt.Errorf("%s: %w", c.Addr, err)
	}
	v.setHealth(report)
	v.Oldest, err = listOldest(ctx, c)
	return v, err
}

// maxListed is how many transactions are shown.
const maxListed = 10

// listOldest lists the transactions that have run longest. Ids rise with time.
func listOldest(ctx context.Context, c *scrape.Client) ([]transaction, error) {
	body, err := c.Do(ctx, http.MethodPost, web.Path+"ListTransactions",
		fmt.Sprintf(`{"pageSize": %d}`, maxListed))
	if err != nil {
		return nil, fmt.Errorf("list the transactions: %w", err)
	}
	var list gavelv1.ListTransactionsResponse
	if err := (protojson.UnmarshalOptions{DiscardUnknown: true}).Unmarshal(body,
		&list); err != nil {
		return nil, fmt.Errorf("list the transactions: %w", err)
	}
	all := make([]transaction, 0, maxListed)
	for _, t := range list.Transactions {
		all = append(all, transaction{ID: t.TransactionId, Label: t.Label,
			State: t.State.String()[len("TRANSACTION_STATE_"):],
			Age:   t.Age.AsDuration().Seconds(), Reason: t.Reason})
	}
	return all, nil
}

func (o *options) printView(io ui.IO, v view) error {
	if o.format == ui.JSON {
		return ui.WriteJSON(io.Out, v)
	}
	o.clearScreen(io)
	v.write(io)
	return nil
}

// clearScreen reports whether the output is a screen that is kept up to date, and empties it.
func (o *options) clearScreen(io ui.IO) bool {
	f, ok := ui.RawWriter(io.Out).(*os.File)
	if !ok || o.once || o.format == ui.JSON || !term.IsTerminal(int(f.Fd())) {
		return false
	}
	fmt.Fprint(f, "\x1b[H\x1b[J")
	return true
}
