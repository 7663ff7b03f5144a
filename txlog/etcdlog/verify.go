package etcdlog

import (
	"context"
	"errors"

	"github.com/gavel-tx/gavel/txlog"
)

// Verify reads the whole log as it is at one revision, and reports all damage, each with its key.
// If progress is not nil, it is called repeatedly with the bytes read and an estimated total. It
// changes nothing. The error says why Verify could not finish.
func (s Store) Verify(
	ctx context.Context, progress func(done, total int64),
) (rep txlog.Report, err error) {
	c := s.newClient()
	h, err := s.readHead(ctx, c)
	if bad, ok := errors.AsType[*txlog.CorruptionError](err); ok {
		return txlog.Report{Faults: []*txlog.CorruptionError{bad}}, nil
	}
	if err != nil {
		return rep, err
	}
	tip, _ := s.Tip(ctx) // only progress needs it
	r, void, err := s.newReplay(ctx, c, h)
	if err != nil {
		return rep, err
	}
	r.onFault = func(bad *txlog.CorruptionError) {
		if len(rep.Faults) < txlog.MaxFaults {
			rep.Faults = append(rep.Faults, bad)
		}
	}
	r.onRead = func(n int) {
		total := int64(r.snap.Chunks*chunkSize) + int64(tip.LSN) -
			int64(max(h.id.First, r.snap.LSN))
		if rep.Checked += int64(n); progress != nil {
			progress(rep.Checked, max(rep.Checked, total))
		}
	}
	err = r.run(ctx)
	rep.Info = r.buildInfo(h, void)
	return rep, err
}
