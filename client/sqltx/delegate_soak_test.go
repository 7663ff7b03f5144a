//go:build soak

package sqltx_test

import (
	"errors"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
)

func TestDelegateAtMySQL(t *testing.T) {
	t.Setenv(testdb.MySQLEnv, "mysql-8.4")
	testDelegate(t)
}

// InTx returns while a backup blocks the COMMIT with the marker, and does not interrupt it.
func TestDelegateCommitOutlastsItsTimeout(t *testing.T) {
	s := startDelegateShop(t)
	s.open(t)
	backup, err := s.openAdmin().Conn(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	s.atEnd(backup.Close)
	s.onPacket(func([]byte) bool {
		s.check(execOn(backup)(t.Context(), "FLUSH TABLES WITH READ LOCK"))
		return false
	}, sentMarker, sentCommit)
	err = s.inTx(s.buy, client.Timeout(3*time.Second), client.AskFor(time.Millisecond))
	if !errors.Is(err, client.ErrInDoubt) {
		t.Errorf("during the backup: %v", err)
	}
	s.check(execOn(backup)(t.Context(), "UNLOCK TABLES"))
	s.check(client.New(s).Await(t.Context(), client.IDOf(err)))
	s.awaitIdlePool()
	s.want(70, 70)
}
