package child

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/gavel-tx/gavel/internal/base/pause"
)

// Cluster are coordinators that share a log in etcd.
type Cluster []*Process

// Add adds a coordinator on the log, which is not started yet. Its witness is next to its journal.
func (c *Cluster) Add(p *Process, log string) error {
	witness := strings.TrimSuffix(p.Journal, filepath.Ext(p.Journal)) + ".witness"
	p.Args = append(p.Args, "--data", log, "--witness", witness)
	*c = append(*c, p)
	return os.MkdirAll(witness, 0o700)
}

// Launch starts all of them at once, and returns when one owns the log and the others are standbys.
func (c Cluster) Launch(ctx context.Context) error {
	var starting errgroup.Group
	for _, p := range c {
		starting.Go(func() error { return p.Launch(ctx) })
	}
	if err := starting.Wait(); err != nil {
		return err
	}
	_, err := c.AwaitOwner(ctx)
	return err
}

// Kill kills all of them.
func (c Cluster) Kill() {
	for _, p := range c {
		p.Kill()
	}
}

// Addresses is what clients dial.
func (c Cluster) Addresses() string {
	var all []string
	for _, p := range c {
		all = append(all, p.GRPC)
	}
	return strings.Join(all, ",")
}

const (
	// ownerTimeout is for how long a coordinator is asked whether it owns the log.
	ownerTimeout      = 100 * time.Millisecond
	ownerPollInterval = 2 * time.Millisecond
)

// Owner asks all of them, and returns the place of the one that owns the log, or -1. It may be
// called concurrently with other methods.
func (c Cluster) Owner(ctx context.Context) int {
	ctx, cancel := context.WithTimeout(ctx, ownerTimeout)
	defer cancel()
	owns := make([]bool, len(c))
	var asked sync.WaitGroup
	for i, p := range c {
		asked.Go(func() { owns[i] = Answers(ctx, p.HTTP, "/ownerz") })
	}
	asked.Wait()
	return slices.Index(owns, true)
}

// AwaitOwner returns the place of the one that owns the log, once there is one.
func (c Cluster) AwaitOwner(ctx context.Context) (owner int, err error) {
	err = pause.Until(ctx, ownerPollInterval, func() (bool, error) {
		owner = c.Owner(ctx)
		return owner >= 0, nil
	})
	return owner, err
}
