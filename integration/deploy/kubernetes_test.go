//go:build soak

package deploy

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/goccy/go-yaml"
)

// manifest is what these tests read of an object of Kubernetes.
type manifest struct {
	Kind     string
	Metadata struct{ Name string }
	Spec     struct {
		ServiceName string `yaml:"serviceName"`
		Replicas    int
		// Selector is a map of labels, or has one. PodSelector is that of a network policy.
		Selector    map[string]any
		PodSelector map[string]any `yaml:"podSelector"`
		Template    struct {
			Metadata struct{ Labels map[string]string }
			Spec     struct {
				InitContainers []container `yaml:"initContainers"`
				Containers     []container
			}
		}
	}
}

type container struct {
	Image   string
	Command []string
	Args    []string
	Ports   []struct {
		Name          string
		ContainerPort int `yaml:"containerPort"`
	}
	ReadinessProbe struct {
		HTTPGet struct{ Path, Port, Scheme string } `yaml:"httpGet"`
	} `yaml:"readinessProbe"`
	VolumeMounts []struct {
		Name      string
		MountPath string `yaml:"mountPath"`
	} `yaml:"volumeMounts"`
}

// selectors are the labels by which an object finds pods.
func (m manifest) selectors() []map[string]string {
	var all []map[string]string
	for _, s := range []map[string]any{m.Spec.Selector, m.Spec.PodSelector} {
		if match, ok := s["matchLabels"].(map[string]any); ok {
			s = match
		}
		labels := map[string]string{}
		for key, value := range s {
			labels[key] = fmt.Sprint(value)
		}
		if len(labels) > 0 {
			all = append(all, labels)
		}
	}
	return all
}

// manifests are all objects of the files.
func manifests(t *testing.T) []manifest {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(root, "deploy", "ha", "kubernetes", "*.yaml"))
	if err != nil {
		t.Fatal(err)
	}
	var all []manifest
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, objects(t, text)...)
	}
	return all
}

// objects are those of a text.
func objects(t *testing.T, text []byte) (all []manifest) {
	t.Helper()
	for d := yaml.NewDecoder(bytes.NewReader(text)); ; {
		var m manifest
		if err := d.Decode(&m); errors.Is(err, io.EOF) {
			return all
		} else if err != nil {
			t.Fatalf("%v\n%s", err, text)
		}
		all = append(all, m)
	}
}

// orchestrated are the containers that the manifests make.
func orchestrated(t *testing.T) []box {
	t.Helper()
	return pods(manifests(t), nil)
}

// pods are the containers of manifests, with the files that their secrets hold.
func pods(manifests []manifest, files map[string]string) (all []box) {
	for _, m := range manifests {
		spec := m.Spec.Template.Spec
		for _, c := range slices.Concat(spec.InitContainers, spec.Containers) {
			for i := range m.Spec.Replicas {
				b := newBox(fmt.Sprintf("%s-%d", m.Metadata.Name, i), m.Spec.ServiceName, c)
				b.files = files
				all = append(all, b)
			}
		}
	}
	return all
}

// newBox returns a container of the pod with that name, at a service.
func newBox(name, service string, c container) box {
	b := box{host: name + "." + service, program: "gavel", env: databases()}
	if len(c.Command) > 0 {
		b.program, c.Args = c.Command[0], c.Command[1:]
	}
	for _, arg := range c.Args {
		b.args = append(b.args, strings.ReplaceAll(arg, "$(POD_NAME)", name))
	}
	for _, v := range c.VolumeMounts {
		if !strings.HasPrefix(v.MountPath, etc) {
			b.volumes = append(b.volumes, v.MountPath)
		}
	}
	for _, p := range c.Ports {
		if get := c.ReadinessProbe.HTTPGet; get.Port == p.Name {
			b.ready = fmt.Sprintf("%s://127.0.0.1:%d%s",
				strings.ToLower(cmp.Or(get.Scheme, "HTTP")), p.ContainerPort, get.Path)
		}
	}
	return b
}
