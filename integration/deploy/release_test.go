//go:build soak

package deploy

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/releases"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

const (
	coordinatorPods = "app.kubernetes.io/instance=gavel"
	upgrade         = "helm upgrade gavel deploy/helm/gavel --reuse-values "
)

// TestReleases installs and upgrades the chart by the commands of the documentation.
func TestReleases(t *testing.T) {
	c := startCluster(t)
	for name, test := range map[string]func(namespace){
		"settings": checkSettings, "shared": checkSharedLog, "tls": checkCertificate,
		"enlarge": checkEnlarge, "move": checkMove, "released": checkReleasedChart,
		"xfs": checkXFS, "postgres": checkNoVolumes,
		"silent-new": checkSilentClientIsSet, "silent-old": checkSilentClientStaysUnset,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(c.newNamespace(t, name))
		})
	}
}

// checkSettings: values reach the program as they were written.
func checkSettings(n namespace) {
	n.run("cat >values.yaml <<'END'\n" + readExample(n.t, "Kubernetes", 1) +
		`      classic: true
      drain: 20s
      sweep: null
    terminationGracePeriodSeconds: 1000000
    databaseSecret: "1e3"
    tlsSecret: "2026"
    access: {configMap: "no"}
    imagePullSecrets: ["007"]
    storageClass: "1"
END
helm install gavel deploy/helm/gavel --values values.yaml`)
	n.awaitPods(coordinatorPods, 1)
	// Values that were reused are stored differently, so there are two upgrades.
	n.run(upgrade + "\n" + upgrade)
	set := objects(n.t, []byte(n.run("kubectl get statefulset gavel -o yaml")))[0]
	args := set.Spec.Template.Spec.Containers[0].Args
	// The program parses all flags before it prints its help.
	n.run("gavel '" + strings.Join(args, "' '") + "' --help")
	for _, want := range []string{"--max-calls=1000000", "--classic=true", "--drain=20s",
		"--publish=orders=env:KAFKA", "--publish=*=env:NATS", "--resource=orders=env:ORDERS"} {
		if !slices.Contains(args, want) {
			n.t.Errorf("%s is missing in %q", want, args)
		}
	}
	for _, removed := range []string{"bank_b", "--sweep"} {
		if strings.Contains(strings.Join(args, " "), removed) {
			n.t.Errorf("%s is still in %q", removed, args)
		}
	}
}

// checkSharedLog: the address of etcd arrives whole, and an upgrade adds a coordinator.
func checkSharedLog(n namespace) {
	n.run(readExample(n.t, "Several coordinators", 0))
	got := n.awaitPods(coordinatorPods, 3)[0].Spec.Containers[0].Args
	// TestFilesSurviveTheirOwner runs these arguments.
	for _, m := range manifests(n.t) {
		if m.Kind != "StatefulSet" || m.Metadata.Name != "gavel" {
			continue
		}
		want := append(m.Spec.Template.Spec.Containers[0].Args, "--silent-client=5s")
		for i, arg := range want { // The page replaces the chart's default keys.
			want[i] = strings.Replace(arg, "=env:BANK_", "=env:COORD_", 1)
		}
		if !slices.Equal(got, want) {
			n.t.Errorf("the arguments are %q, want %q", got, want)
		}
	}
	n.run(upgrade + "--set replicas=4")
	n.awaitPods(coordinatorPods, 4)
	// An empty log in PostgreSQL must not take the place of this one.
	n.wantRejected(upgrade+"--set log=env:LOG_URL", "gavel log move")
	n.run("kubectl delete statefulset gavel --cascade=orphan")
	n.wantRejected(upgrade+"--set log=env:LOG_URL", "gavel log move")
}

// checkNoVolumes: pods on a log in PostgreSQL have no claims. TestChart runs their arguments.
func checkNoVolumes(n namespace) {
	n.run(readExample(n.t, "No volumes: the log in PostgreSQL", 1))
	if pod := n.awaitPods(coordinatorPods, 3)[0]; len(pod.Spec.Volumes) > 0 {
		n.t.Errorf("the pod has the volumes %v", pod.Spec.Volumes)
	}
	n.run(upgrade + "--set image=gavel:2")
}

// checkCertificate: other languages accept the certificate at each address that clients are given.
func checkCertificate(n namespace) {
	n.run(readExample(n.t, "Kubernetes", 0))
	n.run(strings.ReplaceAll(readExample(n.t, "The certificate names each pod", 0),
		".default.", "."+n.name+"."))
	var pods []livePod
	testmain.Await(n.t, "the pod is replaced", func() bool {
		pods = n.awaitPods(coordinatorPods, 1)
		return !slices.Contains(pods[0].Spec.Containers[0].Args, "--insecure")
	})
	files := map[string]string{}
	for key, file := range map[string]string{
		"tls.crt": "cert.pem", "tls.key": "key.pem", "ca.crt": "ca.pem",
	} {
		files["tls/"+key] = n.run(fmt.Sprintf(
			`kubectl get secret gavel-tls -o go-template='{{index .data %q | base64decode}}'`, key))
		files["tls/"+file] = files["tls/"+key]
	}
	s, _ := boot(n.t, listBoxes(pods, files))
	_, port, err := net.SplitHostPort(s.port("gavel-0.gavel:7441"))
	if err != nil {
		n.t.Fatal(err)
	}
	notes := n.run("helm install other deploy/helm/gavel --values deploy/ha/values.yaml " +
		"--dry-run=client --set tlsSecret=x | sed -n '/^NOTES:/,$ s/other/gavel/gp'")
	var hosts []string
	for _, m := range regexp.MustCompile(`([a-z0-9.-]+):7440`).FindAllStringSubmatch(notes, -1) {
		hosts = append(hosts, m[1])
	}
	if len(hosts) != 6 {
		n.t.Errorf("want two addresses for each of three pods, got\n%s", notes)
	}
	n.run(fmt.Sprintf("port=%s hosts='gavel %s'\n%s", port, strings.Join(hosts, " "), handshakes))
}

// handshakes connects to $port on loopback as to each of $hosts.
const handshakes = `ca=certs/app/ca.pem
for host in $hosts; do
	curl --silent --show-error --fail --cacert $ca --resolve $host:$port:127.0.0.1 \
		https://$host:$port/livez
done
python3 - $ca $port $hosts <<'END'
import socket, ssl, sys
ca, port, *hosts = sys.argv[1:]
context = ssl.create_default_context(cafile=ca)
context.verify_flags |= ssl.VERIFY_X509_STRICT  # the default from Python 3.13 on
for host in hosts:
    context.wrap_socket(socket.create_connection(("127.0.0.1", port)), server_hostname=host).close()
END
node - $ca $port $hosts <<'END'
const fs = require("fs"), tls = require("tls");
const [file, port, ...hosts] = process.argv.slice(2);
const ca = fs.readFileSync(file);
for (const servername of hosts) {
  const socket = tls.connect({ host: "127.0.0.1", port, servername, ca }, () => socket.destroy());
}
END`

// checkEnlarge: the claim grows, and the new StatefulSet adopts the pod.
func checkEnlarge(n namespace) {
	n.run(`kubectl create -f - <<'END'
{apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: {name: growing},
  provisioner: kubernetes.io/no-provisioner, allowVolumeExpansion: true}
---
{apiVersion: v1, kind: PersistentVolume, metadata: {name: log}, spec: {storageClassName: growing,
  capacity: {storage: 10Gi}, accessModes: [ReadWriteOnce], csi: {driver: none, volumeHandle: log},
  claimRef: {namespace: ` + n.name + `, name: log-gavel-0}}}
END
helm install gavel deploy/helm/gavel --set storageClass=growing`)
	before := n.awaitPods(coordinatorPods, 1)[0].Metadata
	testmain.Await(n.t, "the claim is bound", func() bool {
		var claim struct{ Status struct{ Phase string } }
		n.get("persistentvolumeclaims/log-gavel-0", &claim)
		return claim.Status.Phase == "Bound"
	})
	n.wantRejected(upgrade+"--set storage=20Gi", `StatefulSet.apps "gavel" is invalid`)
	n.run(readExample(n.t, "Enlarge the volume", 0))
	testmain.Await(n.t, "the pod has a new owner", func() bool {
		after := n.awaitPods(coordinatorPods, 1)[0].Metadata
		if after.UID != before.UID {
			n.t.Fatal("the pod was replaced")
		}
		return len(after.OwnerReferences) == 1 &&
			after.OwnerReferences[0] != before.OwnerReferences[0]
	})
	if got := n.readClaimSize("log-gavel-0"); got != "20Gi" {
		n.t.Errorf("the claim has %s", got)
	}
}

func (n namespace) readClaimSize(name string) string {
	n.t.Helper()
	var claim struct {
		Spec struct {
			Resources struct{ Requests struct{ Storage string } }
		}
	}
	n.get("persistentvolumeclaims/"+name, &claim)
	return claim.Spec.Resources.Requests.Storage
}

// checkMove: three coordinators continue the log that one has begun in its volume.
func checkMove(n namespace) {
	t := n.t
	n.installFirstChart()
	first := listBoxes(n.awaitPods(coordinatorPods, 1), nil)
	s, running := boot(t, first)
	before := s.client(of(first, box.isCoordinator))()
	running[first[0].host].Kill()
	// A volume with ext4 has this directory.
	err := os.Mkdir(filepath.Join(s.volume(first[0], "/var/lib/gavel"), "lost+found"), 0o700)
	if err != nil {
		t.Fatal(err)
	}

	const toEtcd = upgrade + "--values deploy/ha/values.yaml"
	n.wantRejected(toEtcd, "--cascade=foreground")

	// The first job moves the log, but its node reports a failure. The second one repeats the move.
	ended := n.startScript(readExample(t, "Move from the volume to etcd", 0))
	n.runEtcd(s)
	failed := n.runMoveJob(s, ended, "")
	n.reportStatus(failed, `{"phase": "Failed"}`)
	if err := <-ended; err == nil {
		t.Fatal("the upgrade has succeeded although its job has failed")
	}
	ended = n.startScript(toEtcd)
	n.reportStatus(n.runMoveJob(s, ended, failed.Metadata.UID), `{"phase": "Succeeded"}`)
	if err := <-ended; err != nil {
		t.Fatal(err)
	}

	all := listBoxes(n.awaitPods(coordinatorPods, 3), nil)
	s.addHosts(all)
	s.startCoordinators(all)
	if after := s.client(of(all, box.isCoordinator))(); after.Log() != before.Log() {
		t.Errorf("transaction %s is of another log than %s", after, before)
	}
	// The old claim still exists. No kubelet would run a second job.
	n.run(upgrade + "--set settings.drain=5s")
}

// runMoveJob waits for a pod of the job other than the one with the UID old, and runs it.
func (n namespace) runMoveJob(s *site, ended <-chan error, old string) livePod {
	n.t.Helper()
	var pods []livePod
	testmain.Await(n.t, "the job", func() bool {
		if len(ended) > 0 {
			n.t.Fatalf("the upgrade has ended without a job: %v", <-ended)
		}
		pods = slices.DeleteFunc(n.listPods("job-name=gavel-move"),
			func(p livePod) bool { return p.Metadata.UID == old })
		return len(pods) > 0
	})
	if early := n.listPods(coordinatorPods); len(early) > 0 {
		n.t.Fatalf("coordinators exist during the move: %v", early)
	}
	if err := s.finish(n.t.Context(), listBoxes(pods, nil)[0]); err != nil {
		n.t.Fatal(err)
	}
	return pods[0]
}

// runEtcd runs the pods of etcd once they exist, and reports them as ready.
func (n namespace) runEtcd(s *site) {
	n.t.Helper()
	pods := n.awaitPods("app=gavel-etcd", 3)
	members := listBoxes(pods, nil)
	s.addHosts(members)
	for _, b := range members {
		s.start(b)
	}
	for i, p := range pods {
		s.await(members[i])
		n.reportStatus(p,
			`{"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}`)
	}
}

// installFirstChart installs the oldest released chart. It links to a file elsewhere in deploy.
func (n namespace) installFirstChart() {
	tree := releases.Find(n.t, "0.2.0").Extract(n.t, "deploy")
	n.run(fmt.Sprintf("helm install gavel %q", tree+"/deploy/helm/gavel"))
}

// checkReleasedChart: a release of the published chart, whose witness has 64Mi, can be upgraded.
func checkReleasedChart(n namespace) {
	n.installFirstChart()
	n.awaitPods(coordinatorPods, 1)
	n.run(upgrade + "--set image=gavel:2")
	n.run("helm upgrade gavel deploy/helm/gavel --set image=gavel:3")
	// The pod of an orphaned StatefulSet still writes to the log.
	n.run("kubectl delete statefulset gavel --cascade=orphan")
	n.wantRejected(upgrade+"--values deploy/ha/values.yaml", "kubectl delete pod gavel-0")
}

// wantSilentClient runs a script, and then checks the coordinator's --silent-client flags.
func (n namespace) wantSilentClient(script string, want ...string) {
	n.t.Helper()
	n.run(script)
	set := objects(n.t, []byte(n.run("kubectl get statefulset gavel -o yaml")))[0]
	var got []string
	for _, arg := range set.Spec.Template.Spec.Containers[0].Args {
		if value, ok := strings.CutPrefix(arg, "--silent-client="); ok {
			got = append(got, value)
		}
	}
	if !slices.Equal(got, want) {
		n.t.Errorf("%s: --silent-client is %q, want %q", script, got, want)
	}
}

const recreateStatefulSet = "kubectl delete statefulset gavel --cascade=orphan\n" + upgrade

// checkSilentClientIsSet: a new release has the setting, and keeps it unless a value overrides it.
func checkSilentClientIsSet(n namespace) {
	n.wantSilentClient("helm install gavel deploy/helm/gavel", "5s")
	n.wantSilentClient(recreateStatefulSet, "5s")
	n.wantSilentClient(upgrade+"--set settings.silent-client=0s", "0s")
	n.wantSilentClient("helm upgrade gavel deploy/helm/gavel --reset-values", "5s")
}

// checkSilentClientStaysUnset: upgrades do not add the setting to an unedited release of 0.6.0.
func checkSilentClientStaysUnset(n namespace) {
	tree := releases.Find(n.t, "0.6.0").Extract(n.t, "deploy")
	n.wantSilentClient(fmt.Sprintf("helm install gavel %q", tree+"/deploy/helm/gavel"))
	n.wantSilentClient("helm upgrade gavel deploy/helm/gavel")
	n.wantSilentClient(recreateStatefulSet)
}

// checkXFS: each claim has room for XFS.
func checkXFS(n namespace) {
	n.run(readExample(n.t, "Kubernetes", 0))
	n.awaitPods(coordinatorPods, 1)
	for _, claim := range []string{"witness-gavel-0", "log-gavel-0"} {
		n.run(fmt.Sprintf(`truncate --size %sB disk
			PATH=$PATH:/usr/sbin mkfs.xfs -N disk`, n.readClaimSize(claim)))
	}
}
