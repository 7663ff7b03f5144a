package txlog

import (
	"path/filepath"
	"testing"

	"github.com/gavel-tx/gavel/txlog/vfs"
)

// TestKeptSegments: Dump reads further back than an opening needs, and a full disk takes that away
// before it stops the log.
func TestKeptSegments(t *testing.T) {
	const keep = 3
	mem := newDrivenFS(t)
	r := open(t, mem, driven, func(o *Options) {
		o.Keep = func() int64 { return keep * o.SegmentSize }
	})
	// work fills segments, and makes a snapshot after each.
	work := func(segments int) {
		t.Helper()
		for range segments {
			for from := r.log.LSN(); r.log.LSN() < from+uint64(r.log.opts.SegmentSize); {
				r.must(1, 2_000, true)
				if err := r.drive(); err != nil {
					t.Fatal(err)
				}
			}
			if err := r.snapshot(); err != nil {
				t.Fatal(err)
			}
			if err := r.log.Tend(); err != nil {
				t.Fatal(err)
			}
		}
	}
	// kept counts the segments that Dump reads, and that lie below both snapshots.
	kept := func() int {
		t.Helper()
		seen := map[string]bool{}
		_, err := Dump(mem, testDir, Visitor{Frame: func(f FrameInfo) error {
			seen[f.Segment] = true
			return nil
		}})
		if err != nil {
			t.Fatal(err)
		}
		r.log.mu.Lock()
		defer r.log.mu.Unlock()
		n := r.log.countObsoleteLocked(0)
		for _, s := range r.log.mu.segs[:n] {
			if !seen[segmentName(s.num)] {
				t.Errorf("%s is kept, and was not read", segmentName(s.num))
			}
		}
		return n
	}
	work(10)
	if n := kept(); n != keep {
		t.Errorf("%d segments are kept, want %d", n, keep)
	}
	mem.SetCapacity(mem.Used() - r.log.opts.SegmentSize)
	work(1)
	if n := kept(); n >= keep || !r.log.Room() {
		t.Errorf("on a full disk %d segments are kept, room: %v", n, r.log.Room())
	}
	mem.SetCapacity(0)
	work(5)
	if n := kept(); n != keep {
		t.Errorf("with space again %d segments are kept, want %d", n, keep)
	}
	r.log.mu.Lock()
	oldest := r.log.mu.segs[0]
	r.log.mu.Unlock()
	r.close()
	verify(t, mem)
	mem.Damage(filepath.Join(testDir, segmentName(oldest.num)),
		func(b []byte) { clear(b[len(b)/2:][:4096]) })
	mustNotMind(t, mem)
	mustNotMindHeader(t, mem, segmentName(oldest.num))
}

// mustNotMindHeader damages the header of a segment that no opening reads.
func mustNotMindHeader(t *testing.T, mem *vfs.Mem, name string) {
	t.Helper()
	mem.Damage(filepath.Join(testDir, name), func(b []byte) { clear(b[:headerSize]) })
	if rep := verify(t, mem); len(rep.Past) == 0 {
		t.Error("verify does not mention the damaged header")
	}
	open(t, mem, driven).close()
}

// mustNotMind checks a log with damage that no opening reads.
func mustNotMind(t *testing.T, mem *vfs.Mem) {
	t.Helper()
	if rep := verify(t, mem); len(rep.Past) == 0 {
		t.Error("verify does not mention the damage")
	}
	frames := 0
	_, err := Dump(mem, testDir, Visitor{Frame: func(FrameInfo) error { frames++; return nil }})
	if err != nil || frames == 0 {
		t.Errorf("%d frames were read, %v", frames, err)
	}
	open(t, mem, driven).close()
}
