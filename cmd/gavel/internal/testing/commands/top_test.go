package commands_test

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/client/remote"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/txn"
)

// TestOnce: rates and latencies of a coordinator that commits, its database, and a transaction that
// runs.
func TestOnce(t *testing.T) {
	t.Parallel()
	s := clitest.Start(t, "coordinator", "--data", clitest.Log(t), "--resource",
		"bank=kv:"+t.TempDir(), "--sweep", "20ms", "--drain", "10ms")
	client, err := remote.Dial(s.GRPC)
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	running, err := client.Begin(t.Context(), txn.BeginRequest{Label: "transfer"})
	if err != nil {
		t.Fatal(err)
	}
	stop, done := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(done)
		for {
			select {
			case <-stop:
				return
			default:
			}
			b, err := client.Begin(t.Context(), txn.BeginRequest{})
			if err == nil {
				_, err = client.Commit(t.Context(), txn.CommitRequest{ID: b.ID})
			}
			if err != nil {
				t.Error(err)
				return
			}
		}
	}()
	clitest.Eventually(t, "commits are measured", func() bool {
		r := clitest.Run(t, "status", "top", "--http", s.HTTP, "--once", "--every", "100ms", "-o",
			"json").
			Want(t, exit.OK)
		return measured(t, r.Out, running.ID) || t.Failed()
	})
	clitest.Run(t, "status", "top", "--http", s.HTTP, "--once", "--every", "100ms").Want(t, exit.OK,
		"RESOURCE", "bank", running.ID.String(), "transfer", "ACTIVE")
	close(stop)
	<-done
}

// measured reports whether the answer has rates, latencies, a resource, and the oldest transaction.
func measured(t *testing.T, answer string, oldest txn.ID) bool {
	t.Helper()
	var v struct {
		Committed float64  `json:"committed_per_second"`
		P50       *float64 `json:"commit_p50_seconds"`
		P99       *float64 `json:"commit_p99_seconds"`
		Resources []struct {
			Name string
			Up   bool
		}
		Oldest []struct {
			ID string `json:"transaction_id"`
		}
	}
	if err := json.Unmarshal([]byte(answer), &v); err != nil {
		t.Fatal(err)
	}
	return v.Committed > 0 && v.P50 != nil && v.P99 != nil && *v.P50 > 0 && *v.P99 >= *v.P50 &&
		len(v.Resources) == 1 && v.Resources[0].Up && len(v.Oldest) > 0 &&
		v.Oldest[0].ID == oldest.String()
}

// TestNobodyThere: the command ends, and names the address.
func TestNobodyThere(t *testing.T) {
	t.Parallel()
	gone := testmain.RefusingAddr(t)
	clitest.Run(t, "status", "top", "--http", gone).
		Want(t, exit.Unreachable, gone, "connection refused")
	clitest.Run(t, "status", "top", "--every", "0s").Want(t, exit.Usage, "--every")
}

func TestTopSaysWhyADatabaseIsDown(t *testing.T) {
	t.Parallel()
	s := clitest.Start(t, "coordinator", "--data", clitest.Log(t), "--resource",
		"bank=postgres://"+testmain.RefusingAddr(t)+"/x?sslmode=disable")
	clitest.Eventually(t, "top has the error", func() bool {
		out := clitest.Run(t, "status", "top", "--http", s.HTTP, "--once", "--every", "10ms").Out
		return strings.Contains(out, "bank is not available") &&
			strings.Contains(out, "connection refused")
	})
}
