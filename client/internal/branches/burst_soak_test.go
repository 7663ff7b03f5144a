//go:build soak

package branches_test

import "testing"

func TestBurstsBeyondTheLimits(t *testing.T) {
	runBursts(t, []burstCase{
		{burst{callers: 400, step: fastStep, rows: 3, singles: 80}, 0},
		{burst{callers: 20, step: slowStep}, 0},
		{burst{callers: 20, step: slowStep / 2, rows: 10, isWarm: true}, 0},
		{burst{callers: 20, step: 5 * slowStep, singles: 100, isWarm: true}, 0},
	})
}
