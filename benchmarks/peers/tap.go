package main

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"net"
	"sync/atomic"

	"golang.org/x/sync/errgroup"
)

// tap is a proxy for PostgreSQL connections without TLS.
type tap struct {
	// statements counts the servers' CommandComplete messages.
	statements atomic.Int64
}

// routeThrough returns a route whose listeners close at the end of the run.
func (b *benchmark) routeThrough(t *tap) route {
	return func(ctx context.Context, target string) (string, error) {
		lis, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return "", err
		}
		ctx, cancel := context.WithCancel(ctx)
		var group errgroup.Group
		group.Go(func() error {
			for {
				conn, err := lis.Accept()
				if errors.Is(err, net.ErrClosed) {
					return nil
				} else if err != nil {
					return err
				}
				group.Go(func() error { return t.serveConn(ctx, conn, target) })
			}
		})
		b.Defer(func(context.Context) error {
			cancel()
			return errors.Join(lis.Close(), group.Wait())
		})
		return lis.Addr().String(), nil
	}
}

func (t *tap) serveConn(ctx context.Context, client net.Conn, target string) error {
	defer client.Close()
	server, err := net.Dial("tcp", target)
	if err != nil {
		return err
	}
	defer context.AfterFunc(ctx, func() { _ = server.Close() })()
	var requests errgroup.Group
	requests.Go(func() error { t.forward(client, server, false); return nil })
	t.forward(server, client, true)
	return requests.Wait()
}

// forward passes a failure of either side on by closing the connection.
func (t *tap) forward(from, to net.Conn, isResponse bool) {
	defer to.Close()
	messages := bufio.NewScanner(from)
	messages.Split(splitMessages)
	for messages.Scan() {
		message := messages.Bytes()
		if isResponse && message[0] == commandComplete {
			t.statements.Add(1)
		}
		if _, err := to.Write(message); err != nil {
			return
		}
	}
}

const commandComplete = 'C'

// splitMessages is a [bufio.SplitFunc] for PostgreSQL's protocol. A message has a type byte and a
// length. The startup message has no type byte, so it begins with the zero byte of its length.
func splitMessages(data []byte, _ bool) (int, []byte, error) {
	if len(data) < 5 {
		return 0, nil, nil
	}
	size := 1 + int(binary.BigEndian.Uint32(data[1:]))
	if data[0] == 0 {
		size = int(binary.BigEndian.Uint32(data))
	}
	if len(data) < size {
		return 0, nil, nil
	}
	return size, data[:size], nil
}
