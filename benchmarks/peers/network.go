package main

import (
	"context"
	"errors"
	"io"
	"net"
	"os/exec"
	"time"

	"github.com/gavel-tx/gavel/internal/lab/bench"
	"github.com/gavel-tx/gavel/internal/lab/bench/distance"
)

// route returns the address that a process dials to reach the target.
type route func(ctx context.Context, target string) (addr string, err error)

func direct(_ context.Context, target string) (string, error) { return target, nil }

// hostRoundTrip is the simulated round-trip time between two hosts.
const hostRoundTrip = time.Millisecond

// startRelays sets the delay so that a round trip includes the relays' own overhead.
func (b *benchmark) startRelays(
	ctx context.Context, roundTrip time.Duration,
) (*distance.Process, error) {
	relays, err := distance.Start(exec.Command(b.Gavel, "bench", "relays"))
	if err != nil {
		return nil, err
	}
	b.Defer(relays.Stop)
	if err := relays.SetRoundTrip(ctx, roundTrip); err != nil {
		return nil, err
	}
	measured, err := measureRoundTrip(ctx, relays.RelayTo)
	if err != nil {
		return nil, err
	}
	// The limit keeps a burst of other work from cancelling the delay.
	overhead := min(measured-roundTrip, roundTrip/4)
	return relays, relays.SetRoundTrip(ctx, roundTrip-overhead)
}

// measureRoundTrip returns the median time of one byte through a route and back.
func measureRoundTrip(ctx context.Context, via route) (time.Duration, error) {
	lis, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return 0, err
	}
	defer lis.Close()
	addr, err := via(ctx, lis.Addr().String())
	if err != nil {
		return 0, err
	}
	near, err := net.Dial("tcp", addr)
	if err != nil {
		return 0, err
	}
	defer near.Close()
	far, err := lis.Accept()
	if err != nil {
		return 0, err
	}
	defer far.Close()
	var times []float64
	for range 301 {
		start := time.Now()
		if err := errors.Join(passByte(near, far), passByte(far, near)); err != nil {
			return 0, err
		}
		times = append(times, float64(time.Since(start)))
	}
	return time.Duration(bench.SpreadOf(times).Median), nil
}

func passByte(from io.Writer, to io.Reader) error {
	b := []byte{0}
	if _, err := from.Write(b); err != nil {
		return err
	}
	_, err := io.ReadFull(to, b)
	return err
}
