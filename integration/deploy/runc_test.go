//go:build soak

package deploy

import (
	"crypto/rand"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
)

// mount is one of the OCI runtime specification.
type mount struct {
	Destination string   `json:"destination"`
	Type        string   `json:"type"`
	Source      string   `json:"source"`
	Options     []string `json:"options"`
}

// options are those of one container. By default its root is read-only, and it has no capabilities.
type options struct {
	// writable is for the steps of a build, whose root user may also change owners and modes.
	writable bool
	mounts   []mount
}

// runContainer runs a command as process 1 of a container, and returns its output. The container's
// only network is its own loopback.
func (s stage) runContainer(t *testing.T, o options, command ...string) (string, error) {
	t.Helper()
	type object = map[string]any
	var capabilities []string
	if o.writable {
		capabilities = []string{"CAP_CHOWN", "CAP_DAC_OVERRIDE", "CAP_FOWNER"}
	}
	config, err := json.Marshal(object{
		"ociVersion": "1.0.2",
		"root":       object{"path": s.rootfs, "readonly": !o.writable},
		"process": object{"args": command, "env": s.env, "cwd": s.workdir,
			"user": object{"uid": s.uid, "gid": s.gid}, "noNewPrivileges": true,
			"capabilities": object{"bounding": capabilities, "effective": capabilities,
				"permitted": capabilities}},
		"mounts": slices.Concat([]mount{{"/proc", "proc", "proc", nil},
			{"/dev", "tmpfs", "tmpfs", []string{"nosuid", "mode=755"}}}, s.mounts, o.mounts),
		"linux": object{"namespaces": []object{{"type": "pid"}, {"type": "network"},
			{"type": "ipc"}, {"type": "uts"}, {"type": "mount"}}},
	})
	check(t, err)
	bundle, id := t.TempDir(), "gavel-test-"+rand.Text()
	check(t, os.WriteFile(filepath.Join(bundle, "config.json"), config, 0o600))
	// Debian keeps runc off the PATH of users, and sudo may pass that PATH on.
	runc, err := exec.LookPath("runc")
	if err != nil {
		runc = "/usr/sbin/runc"
	}
	out, err := exec.CommandContext(t.Context(), runc, "--root", filepath.Join(bundle, "state"),
		"run", "--bundle", bundle, id).CombinedOutput()
	return string(out), err
}
