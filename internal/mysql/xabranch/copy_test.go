package xabranch

import (
	"math"
	"testing"
)

func TestOnlyAnotherServerIDIsACopy(t *testing.T) {
	const system = 0x1234_5678_9ABC_DEF0
	p := Place{system: system, Identity: identityOf(system, 2, "bank")}
	for _, server := range []uint64{0, 1, 2, math.MaxUint32} {
		if !p.IsCopyOf(identityOf(system, server, "bank")) {
			t.Errorf("the database is no copy of server %d", server)
		}
		if p.IsCopyOf(identityOf(system+1, server, "bank")) ||
			p.IsCopyOf(identityOf(system, server, "shop")) {
			t.Errorf("the database is a copy of a stranger at server %d", server)
		}
	}
}
