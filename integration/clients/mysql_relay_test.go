//go:build integration || soak

package clients

import (
	"bytes"
	"context"
	"net"
	"strings"
	"sync"
	"sync/atomic"
)

// replyCutter relays connections to a local server. It closes the connection that would carry the
// reply to the first statement that contains a text.
type replyCutter struct {
	text     string
	listener net.Listener
	cancel   context.CancelFunc
	workers  sync.WaitGroup
	hasCut   atomic.Bool
}

// withLostReply runs a function whose programs reach a bank through a replyCutter.
func (c *trial) withLostReply(bank, text string, run func()) {
	m := c.mysql[bank]
	relay, err := newReplyCutter(m.Addr(), text)
	if err != nil {
		c.must(err)
		return
	}
	defer relay.close()
	defer c.withMySQL(c.settings.Databases)
	c.settings.Databases[bank] = strings.Replace(formatJDBC(m, productOf(m), "app", bank),
		m.Addr(), relay.listener.Addr().String(), 1)
	if run(); !relay.hasCut.Load() {
		c.errorf("the client has not sent %s", text)
	}
}

func newReplyCutter(target, text string) (*replyCutter, error) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(context.Background())
	p := &replyCutter{text: text, listener: listener, cancel: cancel}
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

func (p *replyCutter) close() {
	p.listener.Close()
	p.cancel()
	p.workers.Wait()
}

func (p *replyCutter) relay(ctx context.Context, client net.Conn, target string) {
	defer client.Close()
	defer context.AfterFunc(ctx, func() { client.Close() })()
	database, err := net.Dial("tcp", target)
	if err != nil {
		return // The client reports the closed connection.
	}
	var isDoomed atomic.Bool
	p.workers.Go(func() {
		copyWhile(client, database, func([]byte) bool { return !isDoomed.Load() })
	})
	copyWhile(database, client, func(data []byte) bool {
		if bytes.Contains(data, []byte(p.text)) && !p.hasCut.Swap(true) {
			isDoomed.Store(true)
		}
		return true
	})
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
