package checkup

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/logstore/etcdkv"
	"github.com/gavel-tx/gavel/txlog/etcdlog"
)

// TestCheckOfMembers: each fault is a line with the steps that are left to do.
func TestCheckOfMembers(t *testing.T) {
	type member = etcdkv.Member
	good := member{Address: "http://e1:2379", Version: "3.6.1", Leader: true, Size: 5 << 20,
		InUse: 5 << 20, Quota: 100 << 20}
	for name, c := range map[string]struct {
		spoil        func(*member)
		level, steps string
	}{
		"no answer":     {func(m *member) { m.Err = errors.New("refused") }, "warn", ""},
		"no status":     {func(m *member) { m.Err = etcdlog.ErrNoStatus }, "warn", "root"},
		"old version":   {func(m *member) { m.Version = "3.4.16" }, "FAIL", ""},
		"unknown quota": {func(m *member) { m.Quota = 0 }, "warn", ""},
		"no quota":      {func(m *member) { m.Quota = -1 }, "", ""},
		"almost full": {func(m *member) { m.Size, m.InUse = 81<<20, 81<<20 }, "FAIL",
			"compact defrag"},
		"compacted in time": {func(m *member) { m.Size = 85 << 20 }, "", ""},
		"compacted late":    {func(m *member) { m.Size = 91 << 20 }, "FAIL", "defrag"},
		"full": {func(m *member) { m.Size, m.InUse, m.Full = 100<<20, 100<<20, true }, "FAIL",
			"compact defrag disarm"},
		"full, compacted": {func(m *member) { m.Size, m.Full = 100<<20, true }, "FAIL",
			"defrag disarm"},
		"full, defragmented": {func(m *member) { m.Full = true }, "FAIL", "disarm"},
		"corrupt":            {func(m *member) { m.Corrupt = true }, "FAIL", ""},
		"nothing":            {func(*member) {}, "", ""},
	} {
		bad := good
		c.spoil(&bad)
		worst, fixes := "", ""
		for _, f := range checkMembers([]member{good, bad}) {
			if f.Level == "ok" {
				continue
			}
			if worst, fixes = f.Level, fixes+f.Fix; f.Fix == "" || f.Subject != "etcd" {
				t.Errorf("%s: %+v", name, f)
			}
		}
		steps := slices.DeleteFunc([]string{"compact", "defrag", "disarm", "root"},
			func(step string) bool { return !strings.Contains(fixes, step) })
		if worst != c.level || strings.Join(steps, " ") != c.steps {
			t.Errorf("%s: the level is %q, and the fixes are %q", name, worst, fixes)
		}
	}
}
