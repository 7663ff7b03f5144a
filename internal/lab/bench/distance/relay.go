// Package distance makes one machine look like several hosts: it relays TCP connections, and passes
// what comes on after half a round trip, in each direction.
//
//	client ── byte at t ──▶ relay ── the same byte at t + half a round trip ──▶ server
//
// A kernel can do the same to a network interface (netem), but only as root, and not every kernel
// has it. The relays need to be as precise as that, because one round trip between hosts of a data
// centre takes half a millisecond. Timers of Go are good for about a millisecond on an idle
// machine, so each direction has its own thread, which sleeps in the kernel.
//
// [Run] is a process that relays, and [Start] starts one: the processor time of relays is nobody's
// cost, so it must not count as an application's.
package distance

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"time"
)

const (
	// readSize is the most that a relay takes in one read, and maxInFlight how many reads it holds
	// for each direction of a connection. A sender that is faster waits, as on a network.
	readSize    = 64 << 10
	maxInFlight = 1024
)

// Serve relays each connection to lis to the target, until ctx ends or lis fails. It returns when
// all connections are closed. Each read takes the delay of its moment. Bytes stay in order also
// when the delay becomes shorter.
func Serve(
	ctx context.Context, lis net.Listener, target string, delay func() time.Duration,
) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(ctx, func() { _ = lis.Close() })()
	for {
		near, err := lis.Accept()
		if ctx.Err() != nil {
			if err == nil {
				_ = near.Close()
			}
			return nil
		}
		if err != nil {
			return fmt.Errorf("distance: accept a connection: %w", err)
		}
		wg.Go(func() { relayConn(ctx, near.(*net.TCPConn), target, delay) })
	}
}

// relayConn connects near with the target, until both directions have ended. If the target refuses,
// the connection just closes.
func relayConn(ctx context.Context, near *net.TCPConn, target string, delay func() time.Duration) {
	defer near.Close()
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", target)
	if err != nil {
		return
	}
	defer conn.Close()
	far := conn.(*net.TCPConn)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(ctx, func() { _, _ = near.Close(), far.Close() })()
	var wg sync.WaitGroup
	for _, way := range [][2]*net.TCPConn{{near, far}, {far, near}} {
		// A connection that breaks is broken in both directions.
		wg.Go(func() {
			if forwardDelayed(way[0], way[1], delay) != nil {
				cancel()
			}
		})
	}
	wg.Wait()
}

// chunk is what one read has brought. Without bytes it is the end of the direction.
type chunk struct {
	bytes []byte
	due   time.Time
}

// forwardDelayed passes on one direction, to its end.
func forwardDelayed(from, to *net.TCPConn, delay func() time.Duration) error {
	chunks := make(chan chunk, maxInFlight)
	var readErr error
	var reader sync.WaitGroup
	reader.Go(func() { readErr = readChunks(from, chunks, delay) })
	err := writeChunks(chunks, to)
	if err != nil {
		// Nobody takes the bytes any more, so the other side must not go on sending them.
		_ = from.Close()
		for range chunks {
		}
	}
	reader.Wait()
	return errors.Join(err, readErr)
}

// readChunks reads, and notes when that is due at the other side.
func readChunks(from io.Reader, chunks chan<- chunk, delay func() time.Duration) error {
	defer close(chunks)
	buf := make([]byte, readSize)
	for {
		n, err := from.Read(buf)
		due := time.Now().Add(delay())
		if n > 0 {
			chunks <- chunk{bytes.Clone(buf[:n]), due}
		}
		if errors.Is(err, io.EOF) {
			chunks <- chunk{due: due}
			return nil
		}
		if err != nil {
			return err
		}
	}
}

// writeChunks writes each chunk when it is due.
func writeChunks(chunks <-chan chunk, to *net.TCPConn) error {
	lockPreciseThread()
	for p := range chunks {
		sleepUntil(p.due)
		if p.bytes == nil {
			return to.CloseWrite()
		}
		if _, err := to.Write(p.bytes); err != nil {
			return err
		}
	}
	return nil
}
