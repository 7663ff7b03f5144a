//go:build soak

package deploy

import (
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"testing"
)

// TestSelectorsFindPods: a service, a budget or a rule about nothing would go unnoticed.
func TestSelectorsFindPods(t *testing.T) {
	all := manifests(t)
	finds := func(labels map[string]string) bool {
		return slices.ContainsFunc(all, func(m manifest) bool {
			have := m.Spec.Template.Metadata.Labels
			for key, value := range labels {
				if have[key] != value {
					return false
				}
			}
			return len(have) > 0
		})
	}
	kinds := map[string]int{}
	for _, m := range all {
		kinds[m.Kind]++
		selectors := m.selectors()
		if len(selectors) == 0 {
			t.Errorf("%s %s selects nothing", m.Kind, m.Metadata.Name)
		}
		for _, labels := range selectors {
			if !finds(labels) {
				t.Errorf("%s %s selects %v, which no pod has", m.Kind, m.Metadata.Name, labels)
			}
		}
	}
	want := map[string]int{"Service": 2, "StatefulSet": 2, "PodDisruptionBudget": 2,
		"NetworkPolicy": 1}
	if !maps.Equal(kinds, want) {
		t.Errorf("the files have %v, want %v", kinds, want)
	}
}

// TestEtcdIsTheOneTested: the images have the version of etcd that this module is tested with.
func TestEtcdIsTheOneTested(t *testing.T) {
	version := func(name, pattern string) string {
		text, err := os.ReadFile(filepath.Join(root, name))
		if err != nil {
			t.Fatal(err)
		}
		m := regexp.MustCompile(pattern).FindSubmatch(text)
		if m == nil {
			t.Fatalf("%s names no version of etcd", name)
		}
		return string(m[1])
	}
	want := version("internal/testutil/testdb/etcd.mod", `go.etcd.io/etcd/server/v3 (\S+)`)
	for _, name := range []string{"deploy/ha/compose.yaml", "deploy/ha/kubernetes/etcd.yaml"} {
		if got := version(name, `image: gcr.io/etcd-development/etcd:(\S+)`); got != want {
			t.Errorf("%s has etcd %s, want %s", name, got, want)
		}
	}
}
