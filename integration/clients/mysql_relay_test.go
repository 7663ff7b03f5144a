//go:build integration || soak

package clients

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"strings"
	"sync"
	"sync/atomic"
)

// mysqlRelay relays connections to a local server, and runs a fault at one statement.
type mysqlRelay struct {
	listener net.Listener
	cancel   context.CancelFunc
	workers  sync.WaitGroup
	trap     atomic.Pointer[trap]
	// replacement overwrites the last text of the trap.
	replacement atomic.Pointer[string]
}

// trap describes the statement at which a fault runs, once.
type trap struct {
	// texts must appear in successive statements of one connection, in any case. Others may come
	// between them.
	texts []string
	// isAfter holds the server's reply during the fault. Otherwise the statement is held.
	isAfter bool
	// fault reports whether the connection must close instead of carrying the held message.
	fault func() bool
}

// withLostReply runs a function whose programs lose the reply to the first statement with a text.
func (c *trial) withLostReply(bank, text string, run func()) {
	relay, err := newMySQLRelay(c.mysql[bank].Addr())
	if err != nil {
		c.must(err)
		return
	}
	defer relay.close()
	defer c.withMySQL(c.settings.Databases)
	c.connectThrough(relay, bank)
	relay.trap.Store(&trap{[]string{text}, true, func() bool { return true }})
	if run(); relay.trap.Load() != nil {
		c.errorf("the client has not sent %s", text)
	}
}

// useMySQLRelay connects the programs through the library's relay. That relay outlives the trial,
// because each new address costs a driver another pool or application.
func (c *trial) useMySQLRelay(bank string) *mysqlRelay {
	relay, err := c.front.mysqlRelays[bank]()
	if err != nil {
		panic(err) // Loopback has no free port.
	}
	c.connectThrough(relay, bank)
	return relay
}

func (c *trial) connectThrough(relay *mysqlRelay, bank string) {
	m := c.mysql[bank]
	c.settings.Databases[bank] = strings.Replace(formatJDBC(m, productOf(m), "app", bank),
		m.Addr(), relay.listener.Addr().String(), 1)
}

func (w *world) startMySQLRelay(bank string) (*mysqlRelay, error) {
	relay, err := newMySQLRelay(w.mysql[bank].Addr())
	if err == nil {
		w.t.Cleanup(relay.close)
	}
	return relay, err
}

func newMySQLRelay(target string) (*mysqlRelay, error) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(context.Background())
	p := &mysqlRelay{listener: listener, cancel: cancel}
	p.workers.Go(func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			p.workers.Go(func() { p.relay(ctx, client, target) })
		}
	})
	return p, nil
}

// replaceStatement replaces the statement that is the last of the texts, once. The texts are as in
// a trap, and the replacement must not be longer.
func (p *mysqlRelay) replaceStatement(replacement string, texts ...string) {
	padded := fmt.Sprintf("%-*s", len(texts[len(texts)-1]), replacement)
	p.replacement.Store(&padded)
	p.trap.Store(&trap{texts, false, func() bool { return false }})
}

func (p *mysqlRelay) close() {
	p.listener.Close()
	p.cancel()
	p.workers.Wait()
}

func (p *mysqlRelay) relay(ctx context.Context, client net.Conn, target string) {
	defer client.Close()
	defer context.AfterFunc(ctx, func() { client.Close() })()
	database, err := net.Dial("tcp", target)
	if err != nil {
		return // The client reports the closed connection.
	}
	var atReply atomic.Pointer[trap]
	p.workers.Go(func() {
		var greeting sync.Once
		copyWhile(client, database, func(data []byte) bool {
			greeting.Do(func() { withdrawTLS(data) })
			t := atReply.Swap(nil)
			return t == nil || !t.fault()
		})
	})
	var progress trapProgress
	copyWhile(database, client, func(data []byte) bool {
		t := p.trap.Load()
		if t == nil || !progress.reaches(t, data) || !p.trap.CompareAndSwap(t, nil) {
			return true
		}
		if replacement := p.replacement.Swap(nil); replacement != nil {
			copy(data[bytes.Index(data, []byte(t.texts[len(t.texts)-1])):], *replacement)
		}
		if t.isAfter {
			atReply.Store(t)
			return true
		}
		return !t.fault()
	})
}

// trapProgress has the texts of a trap that one connection has not sent yet.
type trapProgress struct {
	trap    *trap
	missing []string
}

// reaches reports whether the data completes the texts of a trap.
func (p *trapProgress) reaches(t *trap, data []byte) bool {
	if p.trap != t {
		p.trap, p.missing = t, t.texts
	}
	if bytes.Contains(bytes.ToLower(data), []byte(strings.ToLower(p.missing[0]))) {
		p.missing = p.missing[1:]
	}
	return len(p.missing) == 0
}

// withdrawTLS clears CLIENT_SSL in the server's greeting, so the relay can read the statements of
// drivers that prefer TLS. The flags follow the version, the session's ID, a salt and a filler.
func withdrawTLS(greeting []byte) {
	const header, beforeFlags, clientSSL = 4, 1 + 4 + 8 + 1, 0x0800
	_, rest, found := bytes.Cut(greeting[min(header, len(greeting)):], []byte{0})
	if found && len(rest) > beforeFlags {
		rest[beforeFlags] &^= clientSSL >> 8
	}
}

// copyWhile closes the destination at the first error, or when passes returns false.
func copyWhile(to, from net.Conn, passes func([]byte) bool) {
	defer to.Close()
	buffer := make([]byte, 1<<16)
	for {
		n, err := from.Read(buffer)
		if err != nil || !passes(buffer[:n]) {
			return
		}
		if _, err := to.Write(buffer[:n]); err != nil {
			return
		}
	}
}
