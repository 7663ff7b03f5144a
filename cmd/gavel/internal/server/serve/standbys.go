package serve

import (
	"slices"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/gavel-tx/gavel/internal/node"
	"github.com/gavel-tx/gavel/proto/wire"
)

const (
	// maxStandbys bounds those that are listed, and maxAddress their addresses, in bytes.
	maxStandbys = 32
	maxAddress  = 128
)

// standbyRegistry has the addresses of processes that watch this one, as they say. They are only
// shown.
type standbyRegistry struct {
	mu    sync.Mutex
	addrs []string
}

// serverOption takes note of a standby for as long as its call lasts.
func (s *standbyRegistry) serverOption() grpc.ServerOption {
	return grpc.ChainStreamInterceptor(func(
		srv any, stream grpc.ServerStream, _ *grpc.StreamServerInfo, next grpc.StreamHandler,
	) error {
		addrs := metadata.ValueFromIncomingContext(stream.Context(), node.Header)
		if addrs != nil {
			addr := wire.Cut(addrs[0], maxAddress)
			if s.tryAdd(addr) {
				defer s.remove(addr)
			}
		}
		return next(srv, stream)
	})
}

func (s *standbyRegistry) tryAdd(addr string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.addrs) == maxStandbys {
		return false
	}
	s.addrs = append(s.addrs, addr)
	return true
}

func (s *standbyRegistry) remove(addr string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	i := slices.Index(s.addrs, addr)
	s.addrs = slices.Delete(s.addrs, i, i+1)
}

// Standbys returns the addresses of the standbys that watch this process, in order.
func (l *Listener) Standbys() []string {
	l.standbys.mu.Lock()
	defer l.standbys.mu.Unlock()
	all := slices.Clone(l.standbys.addrs)
	slices.Sort(all)
	return slices.Compact(all)
}
