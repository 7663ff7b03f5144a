//go:build soak

package clients

import "testing"

func TestLongSQLAlchemyDifferential(t *testing.T) {
	t.Parallel()
	runSessionTests(t, "60")
}
