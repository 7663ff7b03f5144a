//go:build integration || soak

package replica

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/node/replicatls"
	"github.com/gavel-tx/gavel/internal/testutil/banktest"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/witness"
	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txlog/pglog"
)

func openWithoutResources(t *testing.T, log pglog.Config, advertise string) (*Replica, error) {
	cfg := newConfig(t, log)
	cfg.NoWitness, cfg.Advertise = true, advertise
	r, err := Open(t.Context(), cfg)
	if err == nil {
		banktest.CloseOnCleanup(t, r)
	}
	return r, err
}

func TestOpenMakesNoLog(t *testing.T) {
	log := pglog.Config{DSN: banktest.B.DSN("postgres")}
	if _, err := openWithoutResources(t, log, ""); !errors.Is(err, txlog.ErrNotALog) {
		t.Errorf("got %v, want no log", err)
	}
	if banktest.Scan[bool](t, banktest.B, `SELECT to_regclass('gavel.log_head') IS NOT NULL`) {
		t.Error("the tables were made")
	}
}

// TestOpenNeedsAWitnessElsewhere: that of bank_b is at the log's own server.
func TestOpenNeedsAWitnessElsewhere(t *testing.T) {
	cfg := newConfig(t, newLog(t), newResource(t, "bank_b", banktest.B.DSN("postgres")))
	if _, err := Open(t.Context(), cfg); !errors.Is(err, witness.ErrNoWitness) {
		t.Fatalf("got %v, want no witness", err)
	}
	if tip, err := dialLog(t, cfg.Log).Store().Tip(t.Context()); err != nil || tip.Epoch != 0 {
		t.Errorf("the log has epoch %d after a refusal: %v", tip.Epoch, err)
	}
	cfg.NoWitness = true
	r, err := Open(t.Context(), cfg)
	must(t, err)
	must(t, errors.Join(r.Close(), r.Close()))
}

func TestOpenNamesAnOwnerThatCannotBeReached(t *testing.T) {
	log, address := newLog(t), testmain.RefusingAddr(t)
	_, err := openWithoutResources(t, log, address)
	must(t, err)
	// The owner would yield to a replica that it can reach.
	_, err = openWithoutResources(t, log, testmain.RefusingAddr(t))
	if !errors.Is(err, ErrOwnerUnreachable) || !strings.Contains(err.Error(), address) ||
		!strings.Contains(err.Error(), "Advertise") {
		t.Errorf("got %v", err)
	}
}

// TestOnlyProcessesOfTheLogGetIn: the clients of the test accept any server, so only the owner can
// refuse.
func TestOnlyProcessesOfTheLogGetIn(t *testing.T) {
	log := newLog(t)
	_, err := openWithoutResources(t, log, "")
	must(t, err)
	tip, own, err := replicatls.ReadLog(t.Context(), dialLog(t, log))
	must(t, err)
	_, other, err := replicatls.ReadLog(t.Context(), dialLog(t, newLog(t)))
	must(t, err)
	secret, err := dialLog(t, log).Secret(t.Context())
	must(t, err)
	adopted, err := replicatls.Config(secret, tip.Log+1)
	must(t, err)
	showing := func(certs ...tls.Certificate) credentials.TransportCredentials {
		return credentials.NewTLS(&tls.Config{InsecureSkipVerify: true, Certificates: certs})
	}
	withoutKey := own.Certificates[0]
	withoutKey.PrivateKey = other.Certificates[0].PrivateKey
	for name, creds := range map[string]credentials.TransportCredentials{
		"plaintext":                   insecure.NewCredentials(),
		"no certificate":              showing(),
		"another log's certificate":   showing(other.Certificates...),
		"that of an adopted copy":     showing(adopted.Certificates...),
		"the certificate without key": showing(withoutKey),
	} {
		if err := begin(t, tip.Address, creds); status.Code(err) != codes.Unavailable {
			t.Errorf("a client with %s is let in: %v", name, err)
		}
	}
	// Begin is refused while a call of the log is slow.
	testmain.Await(t, "a process of the log gets in", func() bool {
		return begin(t, tip.Address, showing(own.Certificates...)) == nil
	})

	dialer := tls.Dialer{Config: other}
	if _, err := dialer.DialContext(t.Context(), "tcp", tip.Address); !errors.Is(err,
		replicatls.ErrOtherLog) {
		t.Errorf("a replica of another log accepts this owner: %v", err)
	}
}

func begin(t *testing.T, address string, creds credentials.TransportCredentials) error {
	conn, err := grpc.NewClient("passthrough:///"+address, grpc.WithTransportCredentials(creds),
		grpc.WithNoProxy())
	must(t, err)
	defer conn.Close()
	api := gavelv1.NewTransactionServiceClient(conn)
	begun, err := api.BeginTransaction(t.Context(), &gavelv1.BeginTransactionRequest{})
	if err == nil {
		_, err = api.RollbackTransaction(t.Context(),
			&gavelv1.RollbackTransactionRequest{TransactionId: begun.GetTransactionId()})
	}
	return err
}

func TestValidateReportsAllFaults(t *testing.T) {
	_, err := Open(context.Background(), Config{Listen: "7440", Advertise: "0.0.0.0", Drain: -1,
		Coordinator: coordinator.Config{Dir: "log", Witness: &witness.Group{},
			Resources: []coordinator.Resource{{Name: "stock", Kind: "kv"}}}})
	for _, want := range []string{"Listen", "Advertise", "Drain", "Coordinator.Dir",
		"Coordinator.Witness", "stock is a kv store", "Manager"} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("no word of %s in: %v", want, err)
		}
	}
}

func TestAdvertisedAddress(t *testing.T) {
	listening := &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 7000}
	for given, want := range map[string]string{
		"": "127.0.0.1:7000", "app-1": "app-1:7000", "app-1:80": "app-1:80",
		"[fd00::1]": "[fd00::1]:7000", "[::]:1": "", "app-1:0": "", "unix:/tmp/s": "",
	} {
		got, err := advertisedAddress(given, listening)
		if got != want || (err != nil) != (want == "") {
			t.Errorf("%q: got %q and %v, want %q", given, got, err, want)
		}
	}
	for all, want := range map[string]string{
		"127.0.0.1 ::1 169.254.1.2 fd00::1 10.1.2.3 10.1.2.4": "10.1.2.3",
		"127.0.0.1 fe80::1 fd00::1":                           "fd00::1",
		"127.0.0.1 ::1":                                       "127.0.0.1",
	} {
		var ips []net.IP
		for text := range strings.FieldsSeq(all) {
			ips = append(ips, net.ParseIP(text))
		}
		if got := chooseIP(ips).String(); got != want {
			t.Errorf("%s: got %s, want %s", all, got, want)
		}
	}
}
