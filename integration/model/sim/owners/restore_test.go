package owners

import (
	"bytes"
	"time"

	"github.com/gavel-tx/gavel/txn"
)

// setback is what a restore of etcd has done to the log.
type setback struct {
	// token: etcd was restored as a new cluster, or PostgreSQL in a way that must stop the log.
	// lost: without a frame, a snapshot or a takeover that it had acknowledged.
	token, lost bool
	// seen is how much of the log a participant had seen, and known says that this is more than is
	// left. What a machine's witness has seen keeps only this machine from going on.
	seen  uint64
	known bool
	// epoch is the newest one that a participant had seen.
	epoch txn.Epoch
	// outgrown: the log was opened again when it had become longer than that. Takeovers in a row,
	// of which none has reached a participant, make it so; or a takeover alone, if its epoch is one
	// that was lost and participants cannot tell the two apart.
	outgrown bool
}

// restore replaces etcd by an earlier backup, beside coordinators that work, or after their end.
func (w *world) restore(d dice) {
	keys := w.etcd.Keys()
	if until(w.ctx, time.Now().Add(d.upTo(4*time.Second))) != nil || w.healed.Load() {
		return
	}
	stopped := d.some(500)
	if stopped {
		for _, p := range w.procs {
			p.die()
		}
	}
	set := setback{token: d.some(300)}
	isCopy, hasNewTimeline := set.token, w.pg != nil && d.some(500)
	set.token = isCopy || hasNewTimeline && !w.pg.isLossless
	end := ends(keys)
	for key, value := range w.etcd.Keys() {
		if key != prefix+"/alive" && key != primaryKey && !bytes.Equal(keys[key], value) {
			set.lost = true
		}
	}
	for _, b := range w.banks {
		f := b.last()
		set.seen, set.epoch = max(set.seen, f.LSN), max(set.epoch, f.Epoch)
	}
	set.known = set.seen > end
	w.count(restored)
	if !set.lost && !set.token {
		w.count(nothingLost)
	}
	w.say("etcd is restored to LSN %d: %+v", end, set)
	w.mu.Lock()
	w.set = set
	w.mu.Unlock()
	if w.pg != nil {
		w.pg.restore(keys, isCopy, hasNewTimeline)
	} else {
		w.etcd.Restore(keys, isCopy)
	}
	if stopped {
		w.lasts(d, time.Second, func() {
			for _, p := range w.procs {
				p.boot()
			}
		})
	}
}

// setBack reports whether the log that etcd has is another one than the coordinators had.
func (w *world) setBack() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.set.lost || w.set.token
}

// reopened notes how long the log is that an epoch opens.
func (w *world) reopened() {
	end := ends(w.etcd.Keys())
	w.mu.Lock()
	defer w.mu.Unlock()
	w.set.outgrown = w.set.outgrown || w.set.known && end >= w.set.seen
}

// greeted notes how long the log is when a participant first admits an epoch. That counts only if
// participants know a lost epoch of this number: any other is refused for the log that it opened.
func (w *world) greeted(epoch txn.Epoch) {
	w.mu.Lock()
	twin := w.set.known && epoch <= w.set.epoch
	w.mu.Unlock()
	if twin {
		w.reopened()
	}
}

// judgeSetBack wants every coordinator to stop if a participant can tell that the log was set back.
// There is work for them: an owner that has nothing to append notices nothing.
func (w *world) judgeSetBack() {
	c := &client{w: w, name: "last"}
	w.join.Go(func() {
		for n := 0; w.ctx.Err() == nil; n++ {
			c.transfer(w.roll(c.name), "")
		}
	})
	working := "everybody"
	for began := time.Now(); working != "" && time.Since(began) < rest; {
		if until(w.ctx, time.Now().Add(97*time.Millisecond)) != nil {
			return
		}
		working = ""
		for _, p := range w.procs {
			if p.now() != nil {
				working = p.name
			}
		}
	}
	switch s := w.set; {
	case working == "":
		w.count(foundOut)
	case s.outgrown && !s.token:
		w.count(outgrown)
	case s.known || s.token:
		w.fail("%s continues a log that was set back: %+v", working, s)
	default:
		w.count(unnoticeable)
	}
}
