package checkup

import (
	"time"

	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/logstore"
)

// CheckKeyRate says how many transactions with an idempotency key a log in etcd takes. It has no
// finding for another place.
func CheckKeyRate(text string, retention time.Duration) []Finding {
	if !logstore.InEtcd(text) || retention <= 0 {
		return nil
	}
	const limit = coordinator.MaxKeysWithoutTables
	return []Finding{OK("log", "etcd holds %d idempotency keys: %.1f a second at a retention of "+
		"%v; for more, move the log to PostgreSQL with %s", limit,
		limit/retention.Seconds(), retention, formatMoveCommand(text))}
}
