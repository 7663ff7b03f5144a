//go:build soak

package tiers

import "testing"

func TestTierOfSoak(t *testing.T) { t.Log("sim: soak") }
