//go:build soak

package libraries_test

import "testing"

func TestFrameworksWithOtherMiddleware(t *testing.T) { checkMounts(t, true) }
