//go:build soak

package deploy

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/compose-spec/compose-go/v2/loader"
	"github.com/compose-spec/compose-go/v2/types"
)

// composed are the services of the compose file for three coordinators.
func composed(t *testing.T) []box { return services(t, "deploy/ha/compose.yaml") }

// services are those of a compose file whose programs this machine has: databases and Grafana are
// left out.
func services(t *testing.T, name string) []box {
	t.Helper()
	file, err := filepath.Abs(filepath.Join(root, name))
	if err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	p, err := loader.LoadWithContext(t.Context(), types.ConfigDetails{
		WorkingDir: filepath.Dir(file), Environment: databases(),
		ConfigFiles: []types.ConfigFile{{Filename: file, Content: text}},
	})
	if err != nil {
		t.Fatal(err)
	}
	var all []box
	for _, name := range p.ServiceNames() {
		s := p.Services[name]
		b := box{host: name, args: s.Command, env: map[string]string{}, mounts: map[string]string{},
			named: map[string]string{}}
		switch image, _, _ := strings.Cut(s.Image, ":"); image {
		case "gavel":
			b.program = "gavel"
		case "gcr.io/etcd-development/etcd":
			b.program, b.args = "etcd", s.Command[1:]
		case "prom/prometheus":
			b.program = "prometheus"
		default:
			continue
		}
		for key, value := range s.Environment {
			b.env[key] = *value
		}
		for _, v := range s.Volumes {
			if v.Type != types.VolumeTypeBind {
				b.volumes, b.named[v.Target] = append(b.volumes, v.Target), v.Source
				continue
			}
			text, err := os.ReadFile(v.Source)
			if err != nil {
				t.Fatal(err)
			}
			b.mounts[v.Target] = string(text)
		}
		if s.HealthCheck != nil {
			b.ready = s.HealthCheck.Test[len(s.HealthCheck.Test)-1]
		}
		all = append(all, b)
	}
	return all
}

// databases is the environment that an operator sets. It names the boxes of newBankBoxes.
func databases() map[string]string {
	return map[string]string{"BANK_A": "grpc://bank-a:7450", "BANK_B": "grpc://bank-b:7450",
		"COORD_A": "grpc://bank-a:7450", "COORD_B": "grpc://bank-b:7450",
		"LOG_URL": "postgres://db-log/gavel"}
}

// newBankBoxes returns what the files leave to the operator, secured like the coordinators.
func newBankBoxes(files map[string]string) []box {
	var all []box
	for _, name := range []string{"a", "b"} {
		b := box{host: "bank-" + name, program: "gavel", files: files,
			args: []string{"participant", "--name=bank_" + name, "--kv=/var/lib/gavel/kv",
				"--grpc=0.0.0.0:7450", "--http=0.0.0.0:7451"},
			volumes: []string{"/var/lib/gavel"}, ready: "http://127.0.0.1:7451/readyz"}
		if files != nil {
			b.args = append(b.args, "--tls-cert="+etc+"/tls/cert.pem",
				"--tls-key="+etc+"/tls/key.pem", "--tls-ca="+etc+"/tls/ca.pem")
			b.ready = "https://127.0.0.1:7451/readyz"
		}
		all = append(all, b)
	}
	return all
}
