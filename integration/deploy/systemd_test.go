//go:build soak

package deploy

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

const etc = "/etc/gavel"

// serviced are the services on three machines, with the files that an operator puts there.
func serviced(t *testing.T) []box {
	t.Helper()
	read := func(name string) string {
		text, err := os.ReadFile(filepath.Join(root, "deploy", "ha", "systemd", name))
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	settings := read("coordinator.yaml")
	_, data, _ := strings.Cut(settings, "\ndata: ")
	data, _, _ = strings.Cut(data, "\n")
	cert, key := certificate(t)
	files := map[string]string{"coordinator.yaml": settings, "tls/ca.pem": cert,
		"tls/cert.pem": cert, "tls/key.pem": key}
	all := []box{{host: "operator", program: "gavel", args: []string{"log", "init", data},
		files: files}}
	for i := range 3 {
		host := fmt.Sprint("node-", i+1)
		member := box{host: host, program: "etcd", env: map[string]string{},
			volumes: []string{"/var/lib/gavel-etcd"}, files: files}
		for line := range strings.Lines(read("etcd.env")) {
			name, value, ok := strings.Cut(strings.TrimSpace(line), "=")
			if !ok || strings.HasPrefix(name, "#") {
				continue
			}
			if name != "ETCD_INITIAL_CLUSTER" {
				value = strings.ReplaceAll(value, "node-1", host)
			}
			member.env[name] = value
		}
		all = append(all, member, box{host: host, program: "gavel", env: databases(),
			args:    []string{"coordinator", "--config", etc + "/coordinator.yaml"},
			volumes: []string{"/var/lib/gavel"}, files: files,
			ready: "https://127.0.0.1:7441/readyz"})
	}
	return all
}
