package owners

import (
	"context"
	"math/rand/v2"
	"time"
)

// dice draw what happens to one message, or in one step of a process.
type dice struct{ *rand.Rand }

func (d dice) some(rate int) bool { return rate > 0 && d.IntN(1000) < rate }

// upTo is a time of at least 1 µs, with short ones as likely as long ones.
func (d dice) upTo(longest time.Duration) time.Duration {
	return time.Microsecond + time.Duration(d.Int64N(int64(longest)>>d.IntN(8)+1))
}

// roll makes the dice for the next event of a kind. Each kind has its own, so that what happens at
// the same time does not depend on the order in which the goroutines run.
func (w *world) roll(kind string) dice {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.rolls[kind]++
	h := w.seed
	for i := range len(kind) {
		h = (h ^ uint64(kind[i])) * 0x100000001b3
	}
	return dice{rand.New(rand.NewPCG(h, w.rolls[kind]))}
}

// line is the way between two places at a moment.
type line struct {
	// dead: the process at one end has ended.
	dead bool
	// there and back are the directions that are cut.
	there, back bool
	// held: the process at one end stands still until then.
	held time.Time
}

// carry takes a request to another place, has it carried out there, and brings the reply back. It
// may arrive when its sender no longer waits, or once more. The context must have a deadline.
func carry[T any](
	ctx context.Context, w *world, at func() line, kind string, do func() (T, error),
) (none T, err error) {
	d, l := w.roll(kind), at()
	defer func() {
		if err != nil {
			// Calls that were made together do not end together: the order would be left to chance.
			<-time.After(time.Duration(d.IntN(int(time.Microsecond))))
		}
	}()
	delay := d.upTo(w.opt.latency)
	switch {
	case l.dead:
		if err := until(ctx, time.Now().Add(delay)); err != nil {
			return none, err
		}
		return none, errDown
	case l.there || w.fails(d, w.opt.lose):
		w.count(lost)
		<-ctx.Done()
		return none, ctx.Err()
	}
	arrives := later(time.Now(), l.held).Add(delay)
	if err := until(ctx, arrives); err != nil {
		w.count(late)
		time.AfterFunc(time.Until(arrives), func() { _, _ = do() })
		return none, err
	}
	res, err := do()
	if w.fails(d, w.opt.double) {
		w.count(doubled)
		time.AfterFunc(d.upTo(3*time.Second), func() { _, _ = do() })
	}
	if l = at(); l.dead || l.back || w.fails(d, w.opt.lose) {
		w.count(lost)
		<-ctx.Done()
		return none, ctx.Err()
	}
	if err := until(ctx, later(time.Now(), l.held).Add(d.upTo(w.opt.latency))); err != nil {
		return none, err
	}
	return res, err
}

// fails draws a fault. There are none after the healing.
func (w *world) fails(d dice, rate int) bool { return d.some(rate) && !w.healed.Load() }

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// until waits for a time, if the context does.
func until(ctx context.Context, at time.Time) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(time.Until(at)):
		return nil
	}
}
