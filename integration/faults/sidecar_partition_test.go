//go:build integration || soak

package faults_test

import (
	"context"
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/internal/testutil/point"
	"github.com/gavel-tx/gavel/internal/testutil/proxy"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
)

// TestRealPartition separates the coordinator from its sidecars until it notices. Namespaces drop
// packets. Relays acknowledge the data, and hold it back.
func TestRealPartition(t *testing.T) {
	t.Parallel()
	flags := []string{"--call-timeout", "2s", "--insecure"}
	t.Run("namespaces", func(t *testing.T) {
		local, far := createHosts(t, 1)
		runLayouts(t, []string{sidecars}, layout{sidecarHost: &far[0], flags: flags},
			func(s *scenario) {
				cut := func(d direction) func() { return local.cutFrom(s.t, d, far...) }
				s.runPartitions(len(directions), cut)
			})
	})
	t.Run("relays", func(t *testing.T) {
		runLayouts(t, []string{sidecars}, layout{hasRelays: true, flags: flags},
			func(s *scenario) { s.runPartitions(1, s.silenceRelays) })
	})
}

func (s *scenario) runPartitions(sampleSize int, cut func(direction) (heal func())) {
	awaitNotice := func() {
		s.await("the coordinator to notice", func() bool {
			return s.isUnavailable(rig.BankA) && s.isUnavailable(rig.BankB)
		})
	}
	steps := []point.Step{point.BeforeSend, point.AfterVote, point.BeforeForce}
	for _, d := range drawSample(s.random, sampleSize, directions...) {
		for _, step := range drawSample(s.random, 1, steps...) {
			s.runRound(step,
				fault{string(d), func(*scenario) func() { return joinHeals(awaitNotice, cut(d)) }})
		}
	}
}

// isUnavailable reports the resource's latest state in the server log. The coordinator does not
// repeat a warning, and a busy machine may have caused one just before the partition.
func (s *scenario) isUnavailable(resource string) bool {
	// Summarized lines are written late, with their original time.
	var down, up time.Time
	for line := range strings.Lines(s.Coordinators[0].Current().Output()) {
		var entry struct {
			Time          time.Time
			Msg, Resource string
		}
		if !strings.Contains(line, "resource is ") || json.Unmarshal([]byte(line), &entry) != nil ||
			entry.Resource != resource {
			continue
		}
		if strings.HasPrefix(entry.Msg, "resource is not available") {
			down = entry.Time
		} else if entry.Msg == "resource is available" {
			up = entry.Time
		}
	}
	return down.After(up)
}

func (s *scenario) insertRelays() {
	for _, d := range s.Databases {
		relay, err := proxy.Listen(d.Sidecar.GRPC)
		s.must(err)
		s.OnClose(func(context.Context) error { return relay.Close() })
		s.relays = append(s.relays, relay)
		s.editSettings(d.Sidecar.GRPC, relay.Addr())
	}
}

func (s *scenario) silenceRelays(d direction) (heal func()) {
	for _, relay := range s.relays {
		if d != inbound {
			relay.Silence(proxy.ToTarget)
		}
		if d != outbound {
			relay.Silence(proxy.ToClient)
		}
	}
	return func() {
		for _, relay := range s.relays {
			relay.Resume(proxy.ToTarget)
			relay.Resume(proxy.ToClient)
		}
	}
}
