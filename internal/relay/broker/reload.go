package broker

import (
	"context"
	"sync"

	"github.com/gavel-tx/gavel/internal/base/dsn"
	"github.com/gavel-tx/gavel/participant/login"
)

// reloader sends to the address that a file holds. The libraries of brokers reconnect internally
// with their first credentials, so it reads the file after each failed message, and replaces the
// broker if the file has changed.
type reloader struct {
	// readFile returns the last valid address of the file as DSN.
	readFile login.Func

	mu      sync.Mutex
	text    string
	current *Broker
	// senders counts the messages under way at each broker. The last one closes a replaced broker.
	senders map[*Broker]int
}

// openRef opens the broker of an address or a reference.
func openRef(src dsn.Source, ref string) (*Broker, error) {
	at, err := src.Resolve(ref, func(text string) (dsn.Database, error) {
		_, err := Open(text)
		return dsn.Database{DSN: text}, err
	})
	if err != nil {
		return nil, err
	}
	b, err := Open(at.DSN)
	if err != nil || at.Credentials() == nil {
		return b, err
	}
	return &Broker{redacted: b.redacted, reloader: &reloader{readFile: at.Credentials(),
		text: at.DSN, current: b, senders: map[*Broker]int{}}}, nil
}

func (r *reloader) publish(ctx context.Context, m Message) error {
	r.mu.Lock()
	b := r.current
	r.senders[b]++
	r.mu.Unlock()
	err := b.Publish(ctx, m)
	if r.finishSend(ctx, b, err != nil) {
		_ = b.Close() // no message depends on it
	}
	return err
}

// finishSend reports whether b was replaced, and has no other message under way.
func (r *reloader) finishSend(ctx context.Context, b *Broker, hasFailed bool) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if hasFailed && b == r.current {
		if at, err := r.readFile(ctx); err == nil && at.DSN != r.text {
			if next, err := Open(at.DSN); err == nil {
				r.text, r.current = at.DSN, next
			}
		}
	}
	if r.senders[b]--; r.senders[b] > 0 {
		return false
	}
	delete(r.senders, b)
	return b != r.current
}

func (r *reloader) close() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.current.Close()
}
