//go:build soak

package deploy

import (
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/goccy/go-yaml"

	"github.com/gavel-tx/gavel/internal/base/subprocess"
	"github.com/gavel-tx/gavel/internal/testutil/kubehost"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// cluster is Kubernetes without nodes. A test does the work of the kubelets.
type cluster struct {
	*kubehost.Cluster
	// path is a PATH with helm, kubectl and gavel.
	path string
}

func startCluster(t *testing.T) cluster {
	t.Helper()
	dir := testmain.Tool(t, "kubernetes")
	c := cluster{kubehost.Start(t), strings.Join([]string{filepath.Join(dir, "bin"),
		filepath.Dir(rig.Gavel(t)), os.Getenv("PATH")}, string(os.PathListSeparator))}
	c.StartControllers(t, "statefulset-controller", "job-controller",
		"garbage-collector-controller", "persistentvolume-binder-controller")
	return c
}

// namespace is a part of the cluster for one test, and a shell in which it is the default.
type namespace struct {
	cluster
	t         *testing.T
	name, dir string
}

// newNamespace creates a namespace that admits only pods of the strictest security level.
func (c cluster) newNamespace(t *testing.T, name string) namespace {
	t.Helper()
	n := namespace{c, t, name, t.TempDir()}
	tree, err := filepath.Abs(root)
	if err != nil {
		t.Fatal(err)
	}
	n.run(fmt.Sprintf(`cp %[1]q kubeconfig
		ln -s %[2]q/deploy .
		kubectl config set-context --current --namespace %[3]s`, c.Kubeconfig, tree, name))
	n.call(http.MethodPost, "/api/v1/namespaces", fmt.Sprintf(`{"metadata": {"name": %q,
		"labels": {"pod-security.kubernetes.io/enforce": "restricted"}}}`, name), nil)
	return n
}

// try runs commands until the first one fails, and returns their output.
func (n namespace) try(script string) (string, error) {
	cmd := exec.CommandContext(n.t.Context(), "bash", "-ec", script)
	cmd.Dir, cmd.SysProcAttr = n.dir, subprocess.Group(syscall.SIGKILL)
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	cmd.Env = []string{"PATH=" + n.path, "HOME=" + n.dir,
		"KUBECONFIG=" + filepath.Join(n.dir, "kubeconfig")}
	out, err := cmd.CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%s\n%w\n%s", script, err, out)
	}
	return string(out), err
}

func (n namespace) run(script string) string {
	n.t.Helper()
	out, err := n.try(script)
	if err != nil {
		n.t.Fatal(err)
	}
	return out
}

// startScript runs commands in the background, until the test ends. The channel gets their result.
func (n namespace) startScript(script string) <-chan error {
	ended := make(chan error, 1)
	var running sync.WaitGroup
	n.t.Cleanup(running.Wait)
	running.Go(func() {
		_, err := n.try(script)
		ended <- err
	})
	return ended
}

// wantRejected runs commands that must fail with a message that contains the given text.
func (n namespace) wantRejected(script, text string) {
	n.t.Helper()
	if out, err := n.try(script); err == nil || !strings.Contains(out, text) {
		n.t.Fatalf("%s: want a failure with %q, got %v\n%s", script, text, err, out)
	}
}

// call sends a request to the API server, and decodes the response into result unless that is nil.
func (n namespace) call(method, path, body string, result any) {
	n.t.Helper()
	answer, err := n.Call(n.t.Context(), method, path, body)
	if err == nil && result != nil {
		err = yaml.Unmarshal(answer, result)
	}
	if err != nil {
		n.t.Fatal(err)
	}
}

// get reads an object of the core API in this namespace, such as pods/gavel-0.
func (n namespace) get(path string, result any) {
	n.t.Helper()
	n.call(http.MethodGet, "/api/v1/namespaces/"+n.name+"/"+path, "", result)
}

// livePod is a pod that a controller has created.
type livePod struct {
	Metadata struct {
		Name, UID       string
		OwnerReferences []struct{ UID string } `yaml:"ownerReferences"`
	}
	Spec struct {
		Subdomain      string
		InitContainers []container `yaml:"initContainers"`
		Containers     []container
		Volumes        []struct {
			Name  string
			Claim struct {
				Name string `yaml:"claimName"`
			} `yaml:"persistentVolumeClaim"`
		}
	}
}

func (n namespace) listPods(selector string) []livePod {
	n.t.Helper()
	var list struct{ Items []livePod }
	n.get("pods?labelSelector="+selector, &list)
	return list.Items
}

// awaitPods returns the pods with these labels, once there are count of them.
func (n namespace) awaitPods(selector string, count int) (all []livePod) {
	n.t.Helper()
	testmain.Await(n.t, fmt.Sprintf("%d pods with %s", count, selector), func() bool {
		all = n.listPods(selector)
		return len(all) == count
	})
	return all
}

// reportStatus sets the status of a pod, as a kubelet does.
func (n namespace) reportStatus(p livePod, status string) {
	n.t.Helper()
	n.run(fmt.Sprintf(`kubectl patch pod %s --subresource status --patch '{"status": %s}'`,
		p.Metadata.Name, status))
}

// listBoxes returns the containers of pods. Those that mount the same claim share its directory.
func listBoxes(pods []livePod, files map[string]string) (all []box) {
	for _, p := range pods {
		claims := map[string]string{}
		for _, v := range p.Spec.Volumes {
			claims[v.Name] = v.Claim.Name
		}
		for _, c := range slices.Concat(p.Spec.InitContainers, p.Spec.Containers) {
			b := newBox(p.Metadata.Name, p.Spec.Subdomain, c)
			b.files, b.named = files, map[string]string{}
			for _, m := range c.VolumeMounts {
				b.named[m.MountPath] = claims[m.Name]
			}
			all = append(all, b)
		}
	}
	return all
}

var indented = regexp.MustCompile(`(?m)(^    .*\n)+`)

// readExample returns the indented block with that index after a heading of
// docs/operations/kubernetes.md.
func readExample(t *testing.T, heading string, index int) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(root, "docs", "operations", "kubernetes.md"))
	_, section, _ := strings.Cut(string(text), "# "+heading+"\n")
	section, _, _ = strings.Cut(section, "\n#")
	blocks := indented.FindAllString(section, -1)
	if index >= len(blocks) {
		t.Fatalf("kubernetes.md has %d examples in %q: %v", len(blocks), heading, err)
	}
	return blocks[index]
}
