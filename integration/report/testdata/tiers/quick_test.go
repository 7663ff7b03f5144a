package tiers

import "testing"

func TestTier(t *testing.T) { t.Log("sim: quick") }
