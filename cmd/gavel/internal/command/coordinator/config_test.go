package coordinator

import (
	"log/slog"
	"testing"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/settings"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
)

func TestNoHistoryIsNotTheDefault(t *testing.T) {
	for size, want := range map[int64]int64{0: 1, 1 << 20: 1 << 20} {
		set := settings.Coordinator{History: ui.Size(size)}
		if got := coordinatorConfig(set, nil, slog.Default()).History; got != want {
			t.Errorf("a history of %d bytes became %d, want %d", size, got, want)
		}
	}
}
