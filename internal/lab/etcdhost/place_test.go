//go:build integration || soak

package etcdhost

import (
	"context"
	"net"
	"slices"
	"strings"
	"testing"
)

// TestKeptClusterStaysAtItsAddresses, or does not start: its members know each other by them.
func TestKeptClusterStaysAtItsAddresses(t *testing.T) {
	dir := t.TempDir()
	first, err := settle(t.Context(), dir, 3)
	if err != nil {
		t.Fatal(err)
	}
	again, err := settle(t.Context(), dir, 3)
	if err != nil || !slices.Equal(first, again) {
		t.Errorf("%v, was %v: %v", again, first, err)
	}
	if _, err := settle(t.Context(), dir, 1); err == nil {
		t.Error("a cluster of three starts as one of one")
	}
	other, err := net.Listen("tcp4", first[2].Peer)
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()
	ctx, cancel := context.WithCancel(t.Context())
	cancel() // It would wait for a process that is about to end.
	_, err = settle(ctx, dir, 3)
	if err == nil || !strings.Contains(err.Error(), first[2].Peer) {
		t.Errorf("with a member's address in use: %v", err)
	}
}
