package mysql

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/gavel-tx/gavel/internal/mysql/xabranch"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/internal/check"
)

// lockCopyFlag in old_mode turns off the online mode of a copying ALTER TABLE, which is the default
// since MariaDB 11.2. It affects neither an explicit LOCK=NONE nor a change in place.
const lockCopyFlag = "LOCK_ALTER_TABLE_COPY"

const (
	migrationRisk = "an online ALTER TABLE or OPTIMIZE TABLE can lose the committed rows of a " +
		"branch whose client has disconnected"
	migrationFix = "-- Add LOCK=SHARED to ALTER TABLE, or lock the table first: " +
		"docs/operations/deploys.md"
)

// checkMigrations warns that MariaDB releases the metadata locks of a prepared branch when the
// branch leaves its session. Online DDL relies on those locks, and misses the branch's changes.
//
// No version or setting is exempt, because the affected statements vary even between patch
// releases: OPTIMIZE TABLE keeps the rows at 11.8.9 and loses them at 11.8.10.
func checkMigrations(ctx context.Context, s *session, place xabranch.Place) participant.Check {
	if !place.MariaDB() {
		return check.OK("schema migrations wait for prepared branches")
	}
	var mode string
	var hasOnlineCopy bool
	err := s.QueryRowContext(ctx, `SELECT @@global.old_mode, EXISTS (
		SELECT 1 FROM information_schema.system_variables WHERE variable_name = 'OLD_MODE'
		AND FIND_IN_SET('`+lockCopyFlag+`', enum_value_list))`).Scan(&mode, &hasOnlineCopy)
	switch {
	case err != nil:
		return check.Warn(migrationFix, "%s; old_mode was not checked: %v", migrationRisk, err)
	case !hasOnlineCopy || slices.Contains(strings.Split(mode, ","), lockCopyFlag):
		return check.Warn(migrationFix, migrationRisk)
	}
	return check.Warn(migrationFix+"\n"+formatLockCopyFix(mode), "%s, and old_mode lacks %s",
		migrationRisk, lockCopyFlag)
}

// formatLockCopyFix returns the statement and the configuration line that append lockCopyFlag to
// mode. Existing flags must stay: the default one determines the meaning of the character set utf8.
func formatLockCopyFix(mode string) string {
	return fmt.Sprintf(`-- This flag protects only ALTERs that copy, and makes them block writes:
SET GLOBAL old_mode = '%[1]s';
-- and in the configuration: old_mode = %[1]s`, strings.TrimPrefix(mode+","+lockCopyFlag, ","))
}
