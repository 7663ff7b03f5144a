package vfs

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"hash"
	"maps"
	"math/rand/v2"
	"slices"
)

// CrashClone returns a copy of m as it could be after a power failure. rng decides, for each
// unsynced sector and directory operation, whether it survives. The same rng state gives the same
// clone. m is not changed.
func (m *Mem) CrashClone(rng *rand.Rand) *Mem {
	m.mu.Lock()
	defer m.mu.Unlock()
	c := cloner{rng: rng, entries: make(map[*node]map[string]*node), copies: make(map[*node]*node)}
	for _, op := range m.ops {
		c.keepOrDrop(op)
	}
	return c.clone(m)
}

// KillClone returns a copy of m after kill -9 of every process: nothing is lost, nothing became
// durable, and all locks are free.
func (m *Mem) KillClone() *Mem {
	m.mu.Lock()
	defer m.mu.Unlock()
	c := cloner{copies: make(map[*node]*node)}
	return c.clone(m)
}

// cloner copies a tree of nodes. If rng is set, it copies only what survives a power failure.
type cloner struct {
	rng     *rand.Rand
	entries map[*node]map[string]*node
	copies  map[*node]*node
}

// keepOrDrop decides randomly whether a directory operation survives. An operation that depends on
// a dropped operation has no effect, because a file system never creates a dangling name.
func (c *cloner) keepOrDrop(op dirOp) {
	if c.rng.IntN(2) == 0 {
		return
	}
	if op.from == nil || c.durableEntries(op.from)[op.fromName] == op.node {
		op.apply(c.durableEntries)
	}
}

// durableEntries returns the directory's entries after the operations kept so far.
func (c *cloner) durableEntries(dir *node) map[string]*node {
	if c.entries[dir] == nil {
		c.entries[dir] = maps.Clone(dir.durable)
	}
	return c.entries[dir]
}

func (c *cloner) clone(m *Mem) *Mem {
	out := &Mem{nextNode: m.nextNode, capacity: m.capacity, locks: make(map[string]string)}
	out.root = c.cloneNode(m.root)
	if c.rng == nil {
		for _, op := range m.ops {
			op.node = c.cloneNode(op.node)
			op.from, op.to = c.cloneOptional(op.from), c.cloneOptional(op.to)
			out.ops = append(out.ops, op)
		}
	}
	out.used = usedBy(out.root)
	return out
}

func (c *cloner) cloneOptional(n *node) *node {
	if n == nil {
		return nil
	}
	return c.cloneNode(n)
}

// cloneNode copies n and its descendants. Each node is copied only once.
func (c *cloner) cloneNode(n *node) *node {
	if done := c.copies[n]; done != nil {
		return done
	}
	out := &node{inode: n.inode, birth: n.birth, dir: n.dir, links: n.links}
	c.copies[n] = out
	switch {
	case n.dir && c.rng != nil:
		out.live = c.cloneChildren(c.durableEntries(n))
		out.durable = maps.Clone(out.live)
	case n.dir:
		out.live, out.durable = c.cloneChildren(n.live), c.cloneChildren(n.durable)
	case c.rng != nil:
		out.links = 1
		out.disk = c.survivingData(n)
		out.data, out.dirty = slices.Clone(out.disk), make(map[int64]bool)
	default:
		out.data, out.disk = slices.Clone(n.data), slices.Clone(n.disk)
		out.dirty = maps.Clone(n.dirty)
	}
	return out
}

// cloneChildren copies entries in name order, so the clone is deterministic for a seed.
func (c *cloner) cloneChildren(entries map[string]*node) map[string]*node {
	out := make(map[string]*node, len(entries))
	for _, name := range slices.Sorted(maps.Keys(entries)) {
		out[name] = c.cloneNode(entries[name])
	}
	return out
}

// survivingData returns a file's content after a power failure. One file in four keeps all dirty
// sectors and one in four keeps none, because independent choices would rarely produce these cases.
func (c *cloner) survivingData(n *node) []byte {
	mode := c.rng.IntN(4)
	keep := func() bool { return mode == 0 || mode > 1 && c.rng.IntN(2) == 0 }
	after := &node{data: n.data, disk: slices.Clone(n.disk)}
	if len(n.data) != len(n.disk) && keep() {
		after.resizeDisk(len(n.data))
	}
	for _, s := range slices.Sorted(maps.Keys(n.dirty)) {
		if keep() {
			after.writeSector(s)
		}
	}
	return after.disk
}

func usedBy(n *node) int64 {
	total := int64(len(n.data))
	for _, child := range n.live {
		total += usedBy(child)
	}
	return total
}

// Sum returns a checksum of all names and contents, in the cache and on disk. Identical runs have
// the same checksum.
func (m *Mem) Sum() uint64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	h := sha256.New()
	m.root.hashTree(h, "")
	return binary.LittleEndian.Uint64(h.Sum(nil))
}

// hashTree writes n and its descendants to w, in name order. Writing to a hash cannot fail.
func (n *node) hashTree(w hash.Hash, path string) {
	fmt.Fprintf(w, "%q %d %v %d %d\n", path, n.inode, n.dir, len(n.data), len(n.disk))
	w.Write(n.data)
	w.Write(n.disk)
	for _, name := range slices.Sorted(maps.Keys(n.live)) {
		n.live[name].hashTree(w, path+"/"+name)
	}
	for _, name := range slices.Sorted(maps.Keys(n.durable)) {
		fmt.Fprintf(w, "durable %q %d\n", name, n.durable[name].inode)
	}
}

// Damage corrupts a file, both in the cache and on disk: fn edits the bytes in place. Damage
// reports whether the file exists.
func (m *Mem) Damage(name string, fn func(data []byte)) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	n, err := m.lookupLocked("damage", name)
	if err != nil || n.dir {
		return false
	}
	fn(n.data)
	n.resizeDisk(len(n.data))
	copy(n.disk, n.data)
	clear(n.dirty)
	return true
}

// FlipBit inverts one bit of a file.
func (m *Mem) FlipBit(name string, off int64, bit uint) bool {
	return m.Damage(name, func(data []byte) { data[off] ^= 1 << (bit % 8) })
}

// ZeroSector clears one sector of a file.
func (m *Mem) ZeroSector(name string, sector int64) bool {
	return m.Damage(name, func(data []byte) { clear(sectorOf(data, sector)) })
}

// SwapSectors exchanges two sectors of a file, as a misdirected pair of writes would.
func (m *Mem) SwapSectors(name string, a, b int64) bool {
	return m.Damage(name, func(data []byte) {
		x, y := sectorOf(data, a), sectorOf(data, b)
		tmp := slices.Clone(x)
		copy(x, y)
		copy(y, tmp)
	})
}

func sectorOf(data []byte, s int64) []byte {
	return data[s*SectorSize : min((s+1)*SectorSize, int64(len(data)))]
}
