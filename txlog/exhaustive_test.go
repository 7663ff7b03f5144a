//go:build integration || soak

package txlog

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"testing"
	"testing/synctest"
)

// TestBitFlips flips bits, one at a time, in everything that was ever written: each is found.
func TestBitFlips(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, closed := range []bool{true, false} {
			mem, n := specimen(t, closed)
			written, _, _ := surface(t, mem)
			names, rng := namesOf(written, mem), rand.New(rand.NewPCG(1, 1))
			opened := 0
			for range 600 {
				p, bit := pick(rng, written, names), uint(rng.IntN(8))
				hurt := mem.KillClone()
				hurt.FlipBit(filepath.Join(testDir, p.file), p.off, bit)
				if mustBeSeen(t, fmt.Sprintf("bit %d of %+v", bit, p), hurt, n) {
					opened++
				}
			}
			if opened == 0 || opened == 600 {
				t.Errorf("%d of 600 flips still opened: the specimen is one-sided", opened)
			}
		}
	})
}

// TestEveryZeroedSector zeroes every sector that was written, one at a time: only the last frame,
// which holds nothing, may go unseen.
func TestEveryZeroedSector(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, closed := range []bool{true, false} {
			mem, n := specimen(t, closed)
			written, _, last := surface(t, mem)
			for _, name := range namesOf(written, mem) {
				for s := range (written[name] + sectorSize - 1) / sectorSize {
					hurt, file := mem.KillClone(), filepath.Join(testDir, name)
					changed := false
					hurt.Damage(file, func(data []byte) {
						sector := data[s*sectorSize : min((s+1)*sectorSize, int64(len(data)))]
						changed = !bytes.Equal(sector, zeroSector[:len(sector)])
					})
					hurt.ZeroSector(file, s)
					what := fmt.Sprintf("zeroed sector %d of %s", s, name)
					switch {
					case !changed:
					case name == last.file && s*sectorSize >= last.off:
						refusesOrRecovers(t, what, hurt, n)
					default:
						mustBeSeen(t, what, hurt, n)
					}
				}
			}
		}
	})
}

// TestUnderFire puts driven logs through everything that can happen to them, at every place where
// it can, and says how much that was.
func TestUnderFire(t *testing.T) {
	var c tally
	t.Run("crashes", c.crash)
	t.Run("faults", c.fault)
	t.Run("lies", c.lie)
	t.Run("flips", c.flip)
	t.Run("lives", c.live)
	t.Log(c)
}
