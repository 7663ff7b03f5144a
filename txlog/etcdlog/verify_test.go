package etcdlog_test

import (
	"errors"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/gavel-tx/gavel/txlog"
)

// TestVerifyNamesDamagedKeys: each place that is not as it was written, and no other.
func TestVerifyNamesDamagedKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := createLog(t)
		log := b.open()
		b.put(log, "one")
		one := slices.Values([]txlog.Record{{Data: []byte("1")}})
		if err := log.Snapshot(log.LSN(), one); err != nil {
			t.Fatal(err)
		}
		for _, text := range []string{"two", "three", "four"} {
			b.put(log, text)
		}
		good := b.etcd.Keys()
		var frames []string
		chunk := ""
		for _, key := range slices.Sorted(maps.Keys(good)) {
			if strings.Contains(key, "/f/") {
				frames = append(frames, key)
			} else if strings.Contains(key, "/s/") {
				chunk = key
			}
		}
		flip := func(k map[string][]byte, key string) {
			k[key] = slices.Clone(k[key])
			k[key][len(k[key])-1] ^= 1
		}
		const at = "/gavel/bank"
		type keys = map[string][]byte
		for name, c := range map[string]struct {
			spoil func(keys)
			want  []string
		}{
			"nothing":     {func(keys) {}, nil},
			"first frame": {func(k keys) { flip(k, frames[1]) }, frames[1:2]},
			"two frames": {func(k keys) { flip(k, frames[1]); flip(k, frames[3]) },
				[]string{frames[1], frames[3]}},
			"gap":          {func(k keys) { delete(k, frames[2]) }, frames[3:4]},
			"chunk":        {func(k keys) { flip(k, chunk) }, []string{chunk}},
			"lost chunk":   {func(k keys) { delete(k, chunk) }, []string{at + "/snap"}},
			"strange key":  {func(k keys) { k[at+"/f/x"] = []byte("x") }, []string{at + "/f/x"}},
			"bad identity": {func(k keys) { k[at+"/id"] = []byte("x") }, []string{at + "/id"}},
		} {
			spoiled := maps.Clone(good)
			c.spoil(spoiled)
			b.etcd.Restore(spoiled, false)
			seen, total := int64(0), int64(0)
			rep, err := b.store().Verify(t.Context(), func(done, of int64) {
				seen, total = done, of
			})
			var found []string
			for _, f := range rep.Faults {
				found = append(found, f.File)
			}
			if err != nil || !slices.Equal(found, c.want) || seen != rep.Checked || seen > total {
				t.Errorf("%s: %q, %d of %d bytes (%d), %v", name, found, seen, total,
					rep.Checked, err)
			}
			// What Verify finds keeps the log from being opened, and nothing else does.
			_, err = b.store().Read(t.Context(), nil)
			if _, bad := errors.AsType[*txlog.CorruptionError](err); bad != (len(c.want) > 0) {
				t.Errorf("%s: read: %v", name, err)
			}
		}
	})
}
