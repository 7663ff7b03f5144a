package testutil_test

import (
	"testing"
	"testing/synctest"

	"github.com/gavel-tx/gavel/internal/testutil/etcdtest"
	"github.com/gavel-tx/gavel/internal/testutil/kvtest"
)

func TestEtcdInMemory(t *testing.T) {
	for name, prepare := range map[string]func(*etcdtest.Etcd){
		"as etcd": func(*etcdtest.Etcd) {}, "as PostgreSQL": (*etcdtest.Etcd).KeepNoOldValues,
	} {
		for _, c := range kvtest.Cases() {
			t.Run(name+"/"+c.Name, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					e := etcdtest.New()
					prepare(e)
					c.Test(t, e.Connect(etcdtest.Faults{Seed: 1}),
						e.Connect(etcdtest.Faults{Seed: 2}))
				})
			})
		}
	}
}
