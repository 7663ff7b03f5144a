//go:build integration || soak

package released

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/txn"
)

// TestStoredSessions: the token of a session, which a release has put into a cookie or a job, still
// keeps a reader from replicas that lack what it has seen.
func TestStoredSessions(t *testing.T) {
	stored{
		file: "sessions.txt",
		make: func(t *testing.T) (store string) {
			// Each session reads at bank_b, which adds a position to its token.
			for _, token := range []string{"", "bank_a=2-1f00", "bank_a=primary",
				"bank_a=unapplied", "="} {
				ctx, session, err := client.ContinueSession(t.Context(), token)
				must(t, err)
				must(t, (&replica{name: "bank_b"}).read(ctx))
				store += session.Token() + "\n"
			}
			return store
		},
		tell: func(t *testing.T, store string) (result string) {
			for i, token := range strings.Fields(store) {
				for _, name := range []string{"bank_a", "bank_b"} {
					ctx, _, err := client.ContinueSession(t.Context(), token)
					must(t, err)
					r := &replica{name: name}
					must(t, r.read(ctx))
					result += fmt.Sprintf("session %d at %s = replica %t from %d.%d, strict %t\n",
						i, name, r.opened.Replica, r.opened.Seen.Timeline, r.opened.Seen.LSN,
						r.strict)
				}
			}
			return result
		},
		damage: []planted{{"=2-1f00", "=2-1e00",
			"session 1 at bank_a was replica true from 2.7936"}},
	}.check(t)
}

// replica is a database with one snapshot, and the coordinator that accepts it. It notes how it is
// read.
type replica struct {
	client.Decider
	client.ReadBranch

	name   string
	opened client.ReadOptions
	strict bool
}

func (r *replica) read(ctx context.Context) error {
	return client.New(r).ReadTx(ctx, func(context.Context) error { return nil }, r, client.Eventual)
}

func (r *replica) AddToRead(p *client.ReadPlan) {
	p.Database(r.name, func(_ context.Context, o client.ReadOptions) (client.ReadBranch, error) {
		r.opened = o
		return r, nil
	})
}

func (*replica) StartRead(context.Context, txn.ReadStart) (string, error) { return "read", nil }

func (r *replica) CheckRead(_ context.Context, c txn.ReadCheck) ([]string, error) {
	r.strict = c.Strict
	return nil, nil
}

func (*replica) Snapshot() txn.Snapshot { return txn.Snapshot{Min: 1, Max: 1} }

func (*replica) Review(context.Context) client.Review {
	return client.Review{Finding: client.FoundReader}
}

func (*replica) Finish(context.Context, bool) client.Ending { return client.Ending{} }

func (*replica) Position(context.Context) (txn.Position, error) {
	return txn.Position{Timeline: 3, LSN: 0xabc0}, nil
}
