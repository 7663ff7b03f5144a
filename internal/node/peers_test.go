package node

import (
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health/grpc_health_v1"

	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

func TestPeersReportOnlyLostStandbys(t *testing.T) {
	for name, c := range map[string]struct{ events, lost string }{
		"killed":               {"start a, start b, end a", "a"},
		"stopped":              {"start a, end a, stop a", ""},
		"stop arrives first":   {"start a, stop a, end a", ""},
		"killed after upgrade": {"start a, end a, stop a, start a, end a", "a"},
		"resumed":              {"start a, end a, connect a", ""},
		"old call ends late":   {"start a, start a, end a", ""},
		"replaced":             {"start a, end a, start b", ""},
		"one of two replaced":  {"start a, start b, end a, end b, start c", "a"},
		"another restarts":     {"start a, start b, end a, end b, stop b, start b", "a"},
		"another moves":        {"start a, start b, end a, end b, stop b, start c", "a"},
		"after a scale-down":   {"start a, start b, end b, stop b, end a, start c", ""},
		"dead owner":           {"watch a, own self, connect b", "a"},
		"owner replaced":       {"watch a, own self, start b", ""},
		"owner deposed":        {"watch a, own self, connect a", ""},
		"own address":          {"watch self, start self, own self, end self", ""},
		"earlier tenure":       {"watch a, own self, connect b, end b, own self", ""},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := playEvents(c.events)
				if lost := p.FindLost(); len(lost) > 0 {
					t.Errorf("lost without time to reconnect: %v", lost)
				}
				<-time.After(lossDelay)
				if got := strings.Join(slices.Sorted(maps.Keys(p.FindLost())), " "); got != c.lost {
					t.Errorf("lost %q, want %q", got, c.lost)
				}
			})
		})
	}
}

func playEvents(events string) *Peers {
	p, ends := NewPeers(), map[string]func(){}
	uptimes := map[string]time.Duration{"start": 0, "connect": time.Hour}
	for event := range strings.SplitSeq(events, ", ") {
		<-time.After(time.Millisecond)
		switch verb, addr, _ := strings.Cut(event, " "); verb {
		case "end":
			ends[addr]()
		case "stop":
			p.recordStop(addr)
		case "watch":
			p.recordOwner(addr, true)
		case "own":
			p.StartTenure(addr)
		default:
			ends[addr] = p.addWatch(addr, uptimes[verb])
		}
	}
	return p
}

func TestAbsentPeersMakeRoomAtTheLimit(t *testing.T) {
	p := NewPeers()
	for i := range 2 * maxPeers {
		p.addWatch(fmt.Sprint("absent", i), time.Hour)()
		p.addWatch(fmt.Sprint("present", i), time.Hour)
	}
	if got := p.ListStandbys(); len(got) != maxPeers || len(p.standbys) != maxPeers {
		t.Errorf("%d peers, of which these are present: %v", len(p.standbys), got)
	}
}

// endingOwner ends each watch after one status.
type endingOwner struct {
	grpc_health_v1.UnimplementedHealthServer

	status grpc_health_v1.HealthCheckResponse_ServingStatus
	calls  chan struct{}
}

func (o endingOwner) Watch(
	_ *grpc_health_v1.HealthCheckRequest, stream grpc_health_v1.Health_WatchServer,
) error {
	select {
	case o.calls <- struct{}{}:
	case <-stream.Context().Done():
	}
	return stream.Send(&grpc_health_v1.HealthCheckResponse{Status: o.status})
}

func TestFormerOwnerIsExpectedUnlessItStoppedInOrder(t *testing.T) {
	for status, want := range map[grpc_health_v1.HealthCheckResponse_ServingStatus]bool{
		grpc_health_v1.HealthCheckResponse_SERVING:     true,
		grpc_health_v1.HealthCheckResponse_NOT_SERVING: false,
	} {
		addr := testmain.ReservedAddr(t)
		l, err := net.Listen("tcp", addr)
		if err != nil {
			t.Fatal(err)
		}
		server, owner := grpc.NewServer(), endingOwner{status: status, calls: make(chan struct{})}
		grpc_health_v1.RegisterHealthServer(server, owner)
		p, hasExited := NewPeers(), make(chan bool)
		go func() { hasExited <- p.WatchOwner(t.Context(), addr, insecure.NewCredentials(), "b") }()
		go func() {
			<-owner.calls
			<-owner.calls // The standby has received the status of its first call.
			server.Stop()
		}()
		if err := server.Serve(l); err != nil || !<-hasExited {
			t.Fatalf("the owner's exit was not noticed: %v", err)
		}
		p.StartTenure("b")
		if got := p.standbys[addr].isExpected; got != want {
			t.Errorf("after %v, isExpected is %t", status, got)
		}
	}
}
