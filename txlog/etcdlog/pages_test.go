package etcdlog_test

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txlog/etcdlog"
)

// counted counts what is read.
type counted struct {
	etcdlog.KV
	pages, bytes int
}

// Range implements etcdlog.KV.
func (c *counted) Range(ctx context.Context, r etcdlog.Range) (etcdlog.Page, error) {
	p, err := c.KV.Range(ctx, r)
	c.pages++
	for _, pair := range p.Pairs {
		c.bytes += len(pair.Value)
	}
	return p, err
}

// TestSmallFramesShareAPage: a standby that takes over reads all of them, and each page is a round
// trip.
func TestSmallFramesShareAPage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := createLog(t)
		log := b.open()
		const frames = 500
		for range frames {
			b.put(log, "a")
		}
		s := b.store()
		c := &counted{KV: s.KV}
		s.KV = c
		info, err := s.Read(t.Context(), func(txlog.Entry) error { return nil })
		if err != nil || info.Frames != frames {
			t.Errorf("%+v, %v", info, err)
		}
		if c.pages > 12 {
			t.Errorf("%d frames are read in %d pages", frames, c.pages)
		}
	})
}

// TestTipReadsNoWholeLog, however long the log is: each standby asks for it every few seconds.
func TestTipReadsNoWholeLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := createLog(t)
		log := b.open()
		for i := range 200 {
			s := b.store()
			c := &counted{KV: s.KV}
			s.KV = c
			tip, err := s.Tip(t.Context())
			if err != nil || tip.LSN != log.LSN() {
				t.Fatalf("after %d frames: %+v, %v; the log ends at %d", i, tip, err, log.LSN())
			}
			if c.pages > 20 || c.bytes > 3<<20 {
				t.Errorf("after %d frames: %d bytes in %d pages are read", i, c.bytes, c.pages)
			}
			b.put(log, strings.Repeat("a", 1+i%8*8_000))
		}
	})
}
