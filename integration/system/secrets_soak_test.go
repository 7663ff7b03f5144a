//go:build soak

package system

import (
	"testing"
)

func TestPasswordInAnyFormIsPrintedNowhere(t *testing.T) {
	t.Parallel()
	checkPasswordCases(t, passwordCases(t))
}
