// Strict reads manifests of Kubernetes from its input as an API server does that refuses unknown
// fields, and names each fault. It is a module of its own, so the types of Kubernetes are no
// dependency of gavel.
package main

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"log"
	"os"

	monitoring "github.com/prometheus-operator/prometheus-operator/pkg/apis/monitoring/v1"
	apps "k8s.io/api/apps/v1"
	core "k8s.io/api/core/v1"
	networking "k8s.io/api/networking/v1"
	policy "k8s.io/api/policy/v1"
	"sigs.k8s.io/yaml"
)

// kinds make an empty object of each kind that gavel's manifests have.
var kinds = map[string]func() any{
	"v1 Service":                              empty[core.Service],
	"apps/v1 StatefulSet":                     empty[apps.StatefulSet],
	"networking.k8s.io/v1 NetworkPolicy":      empty[networking.NetworkPolicy],
	"policy/v1 PodDisruptionBudget":           empty[policy.PodDisruptionBudget],
	"monitoring.coreos.com/v1 ServiceMonitor": empty[monitoring.ServiceMonitor],
	"monitoring.coreos.com/v1 PrometheusRule": empty[monitoring.PrometheusRule],
}

func main() {
	log.SetFlags(0)
	text, err := io.ReadAll(os.Stdin)
	if err != nil {
		log.Fatal(err)
	}
	count := 0
	for _, one := range bytes.Split(append([]byte("\n"), text...), []byte("\n---")) {
		var object any
		if err = errors.Join(err, yaml.Unmarshal(one, &object)); object != nil {
			count++
			err = errors.Join(err, check(one))
		}
	}
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(count, "objects")
}

func empty[T any]() any { return new(T) }

// check reads one object into the type of its kind.
func check(text []byte) error {
	var is struct {
		APIVersion string `json:"apiVersion"`
		Kind       string `json:"kind"`
		Metadata   struct {
			Name string `json:"name"`
		} `json:"metadata"`
	}
	if err := yaml.Unmarshal(text, &is); err != nil {
		return err
	}
	object := kinds[is.APIVersion+" "+is.Kind]
	if object == nil {
		return fmt.Errorf("%s: kind %q of %q is not known here", is.Metadata.Name, is.Kind,
			is.APIVersion)
	}
	if err := yaml.UnmarshalStrict(text, object()); err != nil {
		return fmt.Errorf("%s %s: %w", is.Kind, is.Metadata.Name, err)
	}
	return nil
}
