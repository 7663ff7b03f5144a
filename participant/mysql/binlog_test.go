//go:build integration || soak

package mysql

import (
	"slices"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/mysql/xabranch"
	"github.com/gavel-tx/gavel/participant"
)

// Where the binary log is part of InnoDB (MariaDB 12.3), sync_binlog has no effect and is no fault.
func TestPureSyncBinlogIsNotJudgedInInnoDB(t *testing.T) {
	unsynced := xabranch.Place{BinaryLog: true}
	if c := checkBinaryLogSync(unsynced, "InnoDB"); c.Level != participant.LevelOK {
		t.Errorf("in InnoDB: %+v", c)
	}
	if c := checkBinaryLogSync(unsynced, ""); c.Level != participant.LevelFail {
		t.Errorf("in files: %+v", c)
	}
}

func TestPureWarningNamesTheRisksOfItsServer(t *testing.T) {
	const readers, crash, locks, failover = "Debezium", "after a crash", "gap locks", "a failover"
	for _, c := range []struct {
		version, engine string
		hasBinaryLog    bool
		want            []string
	}{
		{"8.4.2", "", false, nil},
		{"8.4.2", "", true, []string{readers}},
		{"8.0.29", "", true, []string{readers, crash}},
		{"11.8.9-MariaDB", "", false, []string{locks}},
		{"11.8.9-MariaDB", "", true, []string{readers, crash, locks}},
		{"12.3.1-MariaDB", "InnoDB", true, []string{locks, failover}},
	} {
		place := xabranch.Place{Version: c.version, BinaryLog: c.hasBinaryLog}
		got := checkXALimits(place, c.engine)
		named := slices.DeleteFunc([]string{readers, crash, locks, failover},
			func(risk string) bool { return !strings.Contains(got.What, risk) })
		if !slices.Equal(named, c.want) || (got.Level == participant.LevelWarn) != (c.want != nil) {
			t.Errorf("%+v: got %+v", c, got)
		}
	}
}
