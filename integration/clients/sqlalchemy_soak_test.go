//go:build soak

package clients

import "testing"

func TestLongSQLAlchemyDifferential(t *testing.T) { runSessionTests(t, "60") }
