package explore

import (
	"crypto/sha256"
	"fmt"
	"strings"

	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/txn"
)

// sights is the set of things that the machine was seen to do in any history of a search. All
// worlds of a search share it.
type sights map[string]bool

func (s sights) add(words ...string) { s[strings.Join(words, "")] = true }

func (s sights) record(r protocol.Record) { s[fmt.Sprintf("append %T", r)] = true }

func (s sights) reply(r protocol.Reply) {
	switch {
	case r.Err != nil:
		s.add("refuse ", string(txn.ReasonOf(r.Err)))
	case r.Begun != nil && r.Begun.Existing != nil:
		s.add("key stands for ", r.Begun.Existing.Outcome.String())
	case r.Begun != nil:
		s.add("begun")
	case r.Result != nil:
		s.add("tell ", r.Result.Outcome.String(), " ", r.Result.Plan.String())
	}
}

func (s sights) note(n protocol.Note) {
	if n.Result != nil && n.Result.Cause == txn.CauseClientLost {
		s.add("client lost")
	}
	if r := n.Result; r != nil && r.Cause == txn.CausePrepareLimit && r.SQLState != "" {
		s.add("stranded")
	}
	if n.Label != 0 {
		s.add("label ", n.Label.String())
	}
}

// output adds up everything that the machine wanted done in all histories of a search, without the
// words of its messages. Two versions of the machine with equal outputs in all worlds do the same.
type output struct {
	deep    *deep
	records int
	sum     [sha256.Size]byte
	buf     []byte
}

func newOutput(sc *Scenario) *output {
	o := &output{deep: newDeep(sc.rules())}
	o.deep.wordless = true
	return o
}

func (o *output) add(r protocol.Ready, now protocol.Instant) {
	o.records += len(r.Appends)
	o.buf = dump(o.deep, append(o.buf[:0], o.sum[:]...), &r, now)
	o.sum = sha256.Sum256(o.buf)
}
