package banktest

import (
	"bytes"
	"fmt"
	"runtime/pprof"
	"sync/atomic"

	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// Meeting makes concurrent helpers overlap as far as their turns allow. Without turns, all helpers
// reach the meeting before any helper leaves it.
type Meeting struct {
	// Size is the number of helpers.
	Size    int
	arrived atomic.Int64
}

// Arrive returns when each helper has arrived, or is waiting for a turn. It fails after
// [testmain.Timeout]. A test that uses it must not be parallel, because it counts all goroutines.
func (m *Meeting) Arrive() (err error) {
	m.arrived.Add(1)
	if !testmain.Poll(testmain.Timeout, func() bool {
		var stacks bytes.Buffer
		err = pprof.Lookup("goroutine").WriteTo(&stacks, 2)
		waiting := bytes.Count(stacks.Bytes(), []byte("/turns.(*Wait).Await("))
		return err != nil || int(m.arrived.Load())+waiting >= m.Size
	}) {
		return fmt.Errorf("%d of %d helpers have arrived", m.arrived.Load(), m.Size)
	}
	return err
}
