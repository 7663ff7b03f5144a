//go:build integration || soak

package libraries_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/jackc/pgx/v5"
	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/internal/testutil/banktest"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// consumer does the work of each message: it notes the payload.
type consumer struct {
	w *banktest.World
	// ids has the payload of each message id, first the first copies by key, and copies the number
	// of others.
	ids    map[string]string
	first  map[string][]string
	copies int
}

func (c *consumer) receive(m *message.Message) {
	c.w.T.Helper()
	payload := string(m.Payload)
	if before, again := c.ids[m.UUID]; again {
		if c.copies++; before != payload {
			c.w.T.Errorf("id %s is that of %q and of %q", m.UUID, before, payload)
		}
	} else {
		key := m.Metadata.Get("gavel_key")
		c.ids[m.UUID], c.first[key] = payload, append(c.first[key], payload)
	}
	err := c.w.Client.InTx(context.Background(), func(ctx context.Context) error {
		first, err := c.w.A.Once(ctx, "notes", m.UUID)
		if err == nil && first {
			_, err = c.w.A.Exec(ctx, "INSERT INTO notes VALUES ($1)", payload)
		}
		return err
	})
	if err != nil {
		c.w.T.Error(err)
	}
	m.Ack()
}

// poll receives a message if one is there.
func (c *consumer) poll(messages <-chan *message.Message) {
	select {
	case m := <-messages:
		c.receive(m)
	default:
	}
}

// A relay is killed after its broker has stored messages, and before they are removed from the
// database. They arrive again, with the same ids and in the same order, and their work is done
// once.
func TestKilledRelayLosesNothing(t *testing.T) {
	t.Run("HTTP", func(t *testing.T) { killed(t, startHTTP, nil) })
	t.Run("NATS", func(t *testing.T) { killed(t, startNATS, awaitExpiredIDs) })
}

// killed calls beforeRestart, if it is not nil, between the kill and the start of the next relay.
func killed(t *testing.T, start broker, beforeRestart func(t *testing.T, url string)) {
	emptyOutbox(t)
	w := banktest.New(t)
	bankB := pgxtx.New("bank_b", banktest.Pool(t, banktest.B))
	url, messages := start(t)
	c := &consumer{w: w, ids: map[string]string{}, first: map[string][]string{}}
	want := map[string][]string{}
	publish := func(n int) {
		for _, key := range []string{"alice", "bob"} {
			payload := fmt.Sprint(key, " ", n)
			want[key] = append(want[key], payload)
			if err := w.Client.InTx(t.Context(), func(ctx context.Context) error {
				_, err := bankB.Exec(ctx, banktest.Credit, 0)
				return errors.Join(err, w.A.Publish(ctx, pgxtx.Message{Topic: topic, Key: key,
					Payload: []byte(payload)}))
			}); err != nil {
				t.Fatal(err)
			}
		}
	}
	for n := range 10 {
		publish(n)
	}
	release := keepMessages(t)
	killed := startRelay(t, url)
	for len(c.first["alice"]) == 0 || len(c.first["bob"]) == 0 {
		c.receive(<-messages)
	}
	// An HTTP request is not answered before its message is received.
	testmain.Await(t, "a relay that wants to remove messages", func() bool {
		c.poll(messages)
		return banktest.Scan[int](t, banktest.A, "SELECT count(*) FROM "+waiting) == 1
	})
	killed.end(syscall.SIGKILL)
	release()
	if beforeRestart != nil {
		beforeRestart(t, url)
	}
	startRelay(t, url)
	publish(10)
	for len(c.ids) < 22 {
		c.receive(<-messages)
	}
	for key, payloads := range want {
		if !slices.Equal(c.first[key], payloads) {
			t.Errorf("%s: received %q, want %q", key, c.first[key], payloads)
		}
	}
	testmain.Await(t, "an empty outbox", func() bool {
		c.poll(messages)
		return banktest.Scan[int](t, banktest.A, "SELECT count(*) FROM gavel.message") == 0
	})
	testmain.Await(t, "a message that arrives twice", func() bool {
		c.poll(messages)
		return c.copies > 0
	})
	if done := banktest.Scan[string](t, banktest.A, `SELECT count(*) || ' of ' ||
		count(DISTINCT note) FROM notes`); done != "22 of 22" {
		t.Errorf("the work was done %s times", done)
	}
}

// JetStream drops the copies that the next relay sends within the stream's duplicate window.
func TestNATSDropsCopiesOfKilledRelay(t *testing.T) {
	emptyOutbox(t)
	n := newNATSNode(t, server.Options{})
	js := n.connect()
	addStream(t, js, nats.StreamConfig{Name: topic, Duplicates: time.Hour})
	writeNumbers(t, topic, 1, 5)
	release := keepMessages(t)
	killed := startRelay(t, "nats://"+n.address())
	testmain.Await(t, "a relay that wants to remove messages", func() bool {
		return banktest.Scan[int](t, banktest.A, "SELECT count(*) FROM "+waiting) == 1
	})
	killed.end(syscall.SIGKILL)
	release()
	startRelay(t, "nats://"+n.address())
	awaitSent(t)
	info, err := js.StreamInfo(topic)
	must(t, err)
	if info.State.Msgs != 5 {
		t.Errorf("the stream has %d messages, want 5", info.State.Msgs)
	}
	checkFirstCopies(t, readStream(t, js, topic, 5), 5)
}

// keepMessages lets messages be read and not removed, until the returned function ends the sessions
// that want to remove some. That is what a server does with the session of a process that is gone.
func keepMessages(t *testing.T) (release func()) {
	t.Helper()
	conn, err := pgx.Connect(t.Context(), banktest.A.DSN("postgres"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close(context.Background()) })
	run := func(sql string) {
		if _, err := conn.Exec(t.Context(), sql); err != nil {
			t.Error(err)
		}
	}
	run("BEGIN")
	run("LOCK TABLE gavel.message IN SHARE MODE")
	return func() {
		run("SELECT pg_terminate_backend(pid, 10000) FROM " + waiting)
		run("COMMIT")
	}
}

// waiting are the relays that wait for a lock.
const waiting = `pg_stat_activity
	WHERE application_name = 'gavel relay' AND wait_event_type = 'Lock'`

// The broker has no such topic, or the part of it that has one is down. It may take the message
// later.
func TestUnknownTopicIsNoRefusal(t *testing.T) { checkUnknownTopic(t, startNATS) }

func checkUnknownTopic(t *testing.T, start broker) {
	url, _ := start(t)
	emptyOutbox(t)
	write(t, "SELECT 'unknown', 'k' || i, '' FROM generate_series(1, 10) i")
	startRelay(t, url)
	testmain.Await(t, "attempts whose errors name the topic as the cause", func() bool {
		checkNoRefusal(t)
		return countMessages(t, "error LIKE '%topic%'") == 10
	})
}
