package pgxtx_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/pgxtx"
)

// listener hears a channel of bank_a.
type listener struct {
	t    *testing.T
	conn *pgx.Conn
}

func listen(t *testing.T, channel string) listener {
	t.Helper()
	conn, err := pgx.Connect(t.Context(), srvA.DSN("postgres"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close(context.Background()) })
	if _, err := conn.Exec(t.Context(), "LISTEN "+channel); err != nil {
		t.Fatal(err)
	}
	return listener{t, conn}
}

// want wants these payloads next. Those of one transaction arrive together, in order.
func (l listener) want(payloads ...string) {
	l.t.Helper()
	for _, want := range payloads {
		n, err := l.conn.WaitForNotification(l.t.Context())
		if err != nil {
			l.t.Fatalf("waiting for %q: %v", want, err)
		}
		if n.Payload != want {
			l.t.Errorf("notified of %q, want %q", n.Payload, want)
		}
	}
}

// A notification is sent after the commit, once, whether the branch is prepared or commits alone,
// and one that was undone is not.
func TestNotifyFollowsTheCommit(t *testing.T) {
	bk, _ := realBank(t)
	l := listen(t, "jobs")
	undone := func(ctx context.Context) error {
		branch, err := bk.A.Tx(ctx)
		if err != nil {
			return err
		}
		sp, err := branch.Begin(ctx)
		if err != nil {
			return err
		}
		return errors.Join(bk.A.Notify(ctx, "jobs", "undone"), sp.Rollback(ctx))
	}
	for name, f := range map[string]func(context.Context) error{
		"two databases": bk.Transfer,
		"one database": func(ctx context.Context) error {
			_, err := bk.A.Exec(ctx, debit, 1)
			return err
		},
		"nothing else": func(context.Context) error { return nil },
	} {
		err := bk.Client.InTx(t.Context(), func(ctx context.Context) error {
			return errors.Join(bk.A.Notify(ctx, "jobs", "rolled back"), f(ctx), errPoor)
		})
		wantAborted(t, err)
		if err := bk.Client.InTx(t.Context(), func(ctx context.Context) error {
			return errors.Join(bk.A.Notify(ctx, "jobs", name), undone(ctx), f(ctx),
				bk.A.Notify(ctx, "jobs", "é 'quoted'\n"))
		}); err != nil {
			t.Fatal(err)
		}
		l.want(name, "é 'quoted'\n")
	}
	left := scan[int](t, srvA, `SELECT count(*) FROM gavel.outbox`)
	if left > 0 {
		t.Errorf("%d notifications are left", left)
	}
}

// Two coordinators that serve the same database send each notification once.
func TestNotifyIsSentOnce(t *testing.T) {
	bk, _ := realBank(t)
	other, _ := realBank(t)
	l := listen(t, "jobs")
	const clients, each = 4, 25
	var want []string
	var join sync.WaitGroup
	for i := range clients {
		for n := range each {
			want = append(want, fmt.Sprint(i, " ", n))
		}
		c := []*client.Client{bk.Client, other.Client}[i%2]
		join.Go(func() {
			for n := range each {
				err := c.InTx(t.Context(), func(ctx context.Context) error {
					_, err := bk.B.Exec(ctx, `INSERT INTO once VALUES ($1)`, i*each+n)
					return errors.Join(err, bk.A.Notify(ctx, "jobs", fmt.Sprint(i, " ", n)))
				})
				if err != nil {
					t.Error(err)
				}
			}
		})
	}
	join.Wait()
	var got []string
	for range want {
		n, err := l.conn.WaitForNotification(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		got = append(got, n.Payload)
	}
	slices.Sort(got)
	slices.Sort(want)
	if !slices.Equal(got, want) {
		t.Errorf("notified of %q", got)
	}
	if err := bk.Client.InTx(t.Context(), func(ctx context.Context) error {
		return bk.A.Notify(ctx, "jobs", "last")
	}); err != nil {
		t.Fatal(err)
	}
	l.want("last")
}

func TestNotifyRefuses(t *testing.T) {
	bk, _ := realBank(t)
	for _, c := range []struct {
		db               *pgxtx.DB
		channel, payload string
		says             string
	}{
		{bk.A, "", "x", "1 to 63 bytes (got 0)"},
		{bk.A, strings.Repeat("c", 64), "x", "1 to 63 bytes (got 64)"},
		{bk.A, "jobs", strings.Repeat("x", 8000), "at most 7999 bytes (got 8000)"},
		{bk.B, "jobs", "x", pgxtx.ErrNoOutbox.Error()},
		{bk.B, "jobs", "x", "gavel init outbox --resource bank_b=env:ADMIN_URL --application "},
	} {
		err := bk.Client.InTx(t.Context(), func(ctx context.Context) error {
			if err := c.db.Notify(ctx, c.channel, c.payload); err == nil ||
				!strings.Contains(err.Error(), c.says) {
				t.Errorf("error %v, want %q", err, c.says)
			}
			return bk.Transfer(ctx) // an ignored error rolls back all the same
		})
		wantAborted(t, err)
	}
	bk.WantNow(100, 100)
	if err := bk.A.Notify(t.Context(), "jobs", "x"); !errors.Is(err, client.ErrNoTransaction) {
		t.Errorf("without a transaction: %v", err)
	}
	longest := strings.Repeat("x", 7999)
	l := listen(t, strings.Repeat("c", 63))
	if err := bk.Client.InTx(t.Context(), func(ctx context.Context) error {
		return errors.Join(bk.A.Notify(ctx, strings.Repeat("c", 63), longest), bk.Transfer(ctx))
	}); err != nil {
		t.Fatal(err)
	}
	l.want(longest)
}
