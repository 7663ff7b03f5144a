//go:build soak

package remote

import (
	"testing"
	"time"
)

func TestCommitOutlastsAnHourOfSilence(t *testing.T) { checkCommitTimeout(t, time.Hour) }
