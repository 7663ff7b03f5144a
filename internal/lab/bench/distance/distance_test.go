package distance

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// TestMain also plays the process that relays.
func TestMain(m *testing.M) {
	if len(os.Args) > 1 && os.Args[1] == "relay" {
		if err := Run(context.Background(), os.Stdin, os.Stdout); err != nil {
			os.Stderr.WriteString(err.Error())
			os.Exit(1)
		}
		os.Exit(0)
	}
	testmain.Run(m)
}

func listen(t *testing.T) *net.TCPListener {
	t.Helper()
	lis, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = lis.Close() })
	return lis.(*net.TCPListener)
}

// connect is a connection through a relay, and its end at the target.
func connect(t *testing.T, delay *atomic.Int64) (client, server *net.TCPConn) {
	t.Helper()
	target, lis := listen(t), listen(t)
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() {
		ended <- Serve(ctx, lis, target.Addr().String(), func() time.Duration {
			return time.Duration(delay.Load())
		})
	}()
	t.Cleanup(func() {
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	near, err := net.Dial("tcp", lis.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	far, err := target.Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = near.Close(), far.Close() })
	return near.(*net.TCPConn), far.(*net.TCPConn)
}

// send writes bytes in pieces of random sizes, and ends the direction.
func send(conn *net.TCPConn, body []byte, random *rand.Rand) error {
	for len(body) > 0 {
		n := min(len(body), 1+random.IntN(1<<random.IntN(18)))
		if _, err := conn.Write(body[:n]); err != nil {
			return err
		}
		body = body[n:]
	}
	return conn.CloseWrite()
}

// TestBytesArriveInOrder: both directions at once, with a delay that changes meanwhile. Each
// direction ends for itself: the server answers only after the client has ended its own.
func TestBytesArriveInOrder(t *testing.T) {
	for seed := range uint64(5) {
		random := rand.New(rand.NewPCG(seed, 0))
		question, answer := make([]byte, random.IntN(1<<20)), make([]byte, random.IntN(1<<20))
		for _, body := range [][]byte{question, answer} {
			for i := range body {
				body[i] = byte(random.Uint32())
			}
		}
		var delay atomic.Int64
		client, server := connect(t, &delay)
		var wg sync.WaitGroup
		wg.Go(func() {
			random := rand.New(rand.NewPCG(seed, 1))
			err := send(client, question, random)
			for range 100 {
				delay.Store(random.Int64N(int64(time.Millisecond)))
			}
			got, err2 := io.ReadAll(client)
			if err := errors.Join(err, err2); err != nil || !bytes.Equal(got, answer) {
				t.Errorf("seed %d: %d bytes of the answer, want %d: %v", seed, len(got),
					len(answer), err)
			}
		})
		// The server answers half at once, and the rest when it has heard all.
		half := len(answer) / 2
		_, err := server.Write(answer[:half])
		got, err2 := io.ReadAll(server)
		err3 := send(server, answer[half:], rand.New(rand.NewPCG(seed, 2)))
		if err := errors.Join(err, err2, err3); err != nil || !bytes.Equal(got, question) {
			t.Errorf("seed %d: %d bytes of the question, want %d: %v", seed, len(got),
				len(question), err)
		}
		wg.Wait()
	}
}

// TestBrokenConnection: if one side is gone, the other side notices.
func TestBrokenConnection(t *testing.T) {
	client, server := connect(t, new(atomic.Int64))
	if err := errors.Join(server.SetLinger(0), server.Close()); err != nil {
		t.Fatal(err)
	}
	if n, err := io.Copy(io.Discard, client); n != 0 {
		t.Errorf("%d bytes of nobody, %v", n, err)
	}
	testmain.Await(t, "an error of a write", func() bool {
		_, err := client.Write([]byte("hello"))
		return err != nil
	})
}

// TestTargetRefuses: a client of a relay without a target sees its connection end.
func TestTargetRefuses(t *testing.T) {
	lis := listen(t)
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	wg.Go(func() {
		err := Serve(ctx, lis, testmain.RefusingAddr(t), func() time.Duration { return 0 })
		if err != nil {
			t.Error(err)
		}
	})
	conn, err := net.Dial("tcp", lis.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	if n, _ := conn.Read(make([]byte, 1)); n != 0 {
		t.Error("it read something")
	}
	_ = conn.Close()
	cancel()
	wg.Wait()
}

// TestProcess: the relays of a process pass on at any distance, and it ends in order.
func TestProcess(t *testing.T) {
	p, err := Start(exec.Command(os.Args[0], "relay"))
	if err != nil {
		t.Fatal(err)
	}
	for i, roundTrip := range []time.Duration{0, time.Millisecond} {
		target := listen(t)
		addr, err := p.RelayTo(t.Context(), target.Addr().String())
		if err := errors.Join(err, p.SetRoundTrip(t.Context(), roundTrip)); err != nil {
			t.Fatal(err)
		}
		conn, err := net.Dial("tcp", addr)
		if err != nil {
			t.Fatal(err)
		}
		far, err := target.Accept()
		if err != nil {
			t.Fatal(err)
		}
		_, err = far.Write([]byte{byte(i)})
		got, err2 := io.ReadAll(io.LimitReader(conn, 1))
		err = errors.Join(err, err2, far.Close(), conn.Close())
		if err != nil || !bytes.Equal(got, []byte{byte(i)}) {
			t.Errorf("relay %d: %v, %v", i, got, err)
		}
	}
	if err := p.Stop(t.Context()); err != nil {
		t.Error(err)
	}
	if err := p.SetRoundTrip(t.Context(), 0); err == nil {
		t.Error("it obeys after its end")
	}
}

// TestProcessFails: the error has what it said last, and no process is left.
func TestProcessFails(t *testing.T) {
	if _, err := Start(exec.Command("/nope")); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("%v", err)
	}
	p, err := Start(exec.Command(os.Args[0], "relay"))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := p.sendCommand(t.Context(), "wait far"); err == nil {
		t.Error("it takes a word for a duration")
	}
	err = p.Stop(t.Context())
	if err == nil || !strings.Contains(err.Error(), "with code 1\ndistance: obey \"wait far\"") {
		t.Errorf("%v", err)
	}
	// A process that hangs is killed after the timeout of its caller.
	if p, err = Start(exec.Command("/bin/sh", "-c", "exec sleep 60")); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	if err := p.SetRoundTrip(ctx, 0); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("%v", err)
	}
	if err := p.Stop(ctx); err == nil || !p.proc.Ended() {
		t.Errorf("ended %v, %v", p.proc.Ended(), err)
	}
}

// TestUnknownCommand ends the process that relays, also if its input goes on.
func TestUnknownCommand(t *testing.T) {
	in, commands := io.Pipe()
	defer commands.Close()
	go func() { _, _ = io.WriteString(commands, "go home\n") }()
	if err := Run(t.Context(), in, io.Discard); err == nil {
		t.Error("it goes home")
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := Run(ctx, strings.NewReader(""), io.Discard); err != nil {
		t.Error(err)
	}
}
