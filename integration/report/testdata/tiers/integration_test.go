//go:build integration || soak

package tiers

import "testing"

func TestTierOfGate(t *testing.T) { t.Log("sim: integration") }
