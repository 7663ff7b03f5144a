package pgxtx_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/pgxtx"
)

// messages are the payloads in the outbox of bank_a for a topic, in the order in which a relay
// sends them.
func messages(t *testing.T, topic string) []string {
	t.Helper()
	conn, err := pgx.Connect(t.Context(), srvA.DSN("postgres"))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close(context.Background())
	rows, err := conn.Query(t.Context(), `SELECT convert_from(payload, 'UTF8') FROM gavel.message
		WHERE topic = $1 ORDER BY id`, topic)
	if err != nil {
		t.Fatal(err)
	}
	all, err := pgx.CollectRows(rows, pgx.RowTo[string])
	if err != nil {
		t.Fatal(err)
	}
	return all
}

// A message is there after the commit, whether the branch is prepared or commits alone, and one
// that was rolled back is not.
func TestPublishCommitsWithTheBranch(t *testing.T) {
	bk, _ := realBank(t)
	publish := func(ctx context.Context, payload string) error {
		return bk.A.Publish(ctx, pgxtx.Message{Topic: "paid", Key: "alice",
			Payload: []byte(payload), Headers: map[string]string{"quoted": `é "<'`}})
	}
	err := bk.Client.InTx(t.Context(), func(ctx context.Context) error {
		return errors.Join(publish(ctx, "rolled back"), bk.Transfer(ctx), errPoor)
	})
	wantAborted(t, err)
	for name, also := range map[string]func(context.Context) error{
		"two databases": bk.Transfer, "one database": func(context.Context) error { return nil },
	} {
		before := messages(t, "paid")
		if err := bk.Client.InTx(t.Context(), func(ctx context.Context) error {
			return errors.Join(publish(ctx, name), also(ctx), publish(ctx, "second"))
		}); err != nil {
			t.Fatal(err)
		}
		if got := messages(t, "paid"); !slices.Equal(got, append(before, name, "second")) {
			t.Errorf("%s: the outbox has %q", name, got)
		}
	}
	if got := scan[string](t, srvA, `SELECT headers ->> 'quoted' FROM gavel.message
		WHERE topic = 'paid' LIMIT 1`); got != `é "<'` {
		t.Errorf("the header is %q", got)
	}
}

func TestPublishRefuses(t *testing.T) {
	bk, _ := realBank(t)
	long := func(n int) string { return strings.Repeat("x", n) }
	header := func(name, value string) pgxtx.Message {
		return pgxtx.Message{Topic: "t", Headers: map[string]string{name: value}}
	}
	for says, m := range map[string]pgxtx.Message{
		"topic must have 1 to 249":              {},
		"characters of [A-Za-z0-9._-]":          {Topic: "a b"},
		"at most 1024 bytes (got 1025)":         {Topic: "t", Key: long(1025)},
		"zero byte":                             {Topic: "t", Key: "\x00"},
		"at most 1000000 bytes (got 1000001)":   {Topic: "t", Payload: []byte(long(1_000_001))},
		"name of a header":                      header("a: b", "c"),
		"header Nats-Rollup is reserved":        header("Nats-Rollup", "all"),
		"control characters":                    header("a", "b\r\nc: d"),
		"headers must have at most 16384 bytes": header("a", long(16<<10)),
	} {
		err := bk.Client.InTx(t.Context(), func(ctx context.Context) error {
			if err := bk.A.Publish(ctx, m); err == nil || !strings.Contains(err.Error(), says) {
				t.Errorf("error %v, want %q", err, says)
			}
			return bk.Transfer(ctx) // an ignored error rolls back anyway
		})
		wantAborted(t, err)
	}
	err := bk.Client.InTx(t.Context(), func(ctx context.Context) error {
		return bk.B.Publish(ctx, pgxtx.Message{Topic: "t"})
	})
	if wantAborted(t, err); !errors.Is(err, pgxtx.ErrNoOutbox) {
		t.Errorf("without a table: %v", err)
	}
	largest := pgxtx.Message{Topic: long(249), Key: long(1024), Payload: []byte(long(1_000_000)),
		Headers: map[string]string{"a": long(16<<10 - 8)}}
	if err := bk.Client.InTx(t.Context(), func(ctx context.Context) error {
		return bk.A.Publish(ctx, largest)
	}); err != nil {
		t.Error(err)
	}
}

// The work of a message is done once, also if the transaction that did it first is still open, and
// again if that rolled back.
func TestOnceIsPartOfTheTransaction(t *testing.T) {
	bk, _ := realBank(t)
	receive := func(consumer, id string, end error) error {
		return bk.Client.InTx(t.Context(), func(ctx context.Context) error {
			first, err := bk.A.Once(ctx, consumer, id)
			if err != nil || !first {
				return err
			}
			return errors.Join(bk.Transfer(ctx), end)
		})
	}
	wantAborted(t, receive("bank", "1", errPoor))
	bk.WantNow(100, 100)
	failed := make(chan error)
	for range 4 {
		go func() { failed <- receive("bank", "1", nil) }()
	}
	for range 4 {
		if err := <-failed; err != nil {
			t.Error(err)
		}
	}
	bk.WantNow(70, 130)
	if err := errors.Join(receive("other", "1", nil), receive("bank", "2", nil)); err != nil {
		t.Error(err)
	}
	bk.WantNow(10, 190)
	for _, id := range []string{"", strings.Repeat("x", 201)} {
		wantAborted(t, receive("bank", id, nil))
	}
	if _, err := bk.A.Once(t.Context(), "bank", "3"); !errors.Is(err, client.ErrNoTransaction) {
		t.Errorf("without a transaction: %v", err)
	}
}
