package remote

import (
	"context"
	"net"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
)

func TestStoppedParticipantIsDialledSeveralTimesASecond(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var dials atomic.Int64
		c, err := Dial("passthrough:///stopped", WithInsecure(), WithDialOptions(
			grpc.WithContextDialer(func(context.Context, string) (net.Conn, error) {
				dials.Add(1)
				return nil, syscall.ECONNREFUSED
			})))
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		c.channel.current.Load().Connect()
		<-time.After(time.Minute)
		if got := dials.Load(); got < 3*60 {
			t.Errorf("got %d attempts in a simulated minute, want at least 180", got)
		}
	})
}
