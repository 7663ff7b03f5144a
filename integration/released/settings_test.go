//go:build integration || soak

package released

import (
	"crypto/sha256"
	"fmt"
	"net/http"
	"path/filepath"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/testdb"
)

// runnable are settings with which a coordinator starts in an empty directory.
const runnable = `data: log
witness: .
grpc: 127.0.0.1:0
http: 127.0.0.1:0
access: access.yaml
resource:
  stock: kv:stock
max-timeout: 2m
log-format: json
`

// everySetting has each key, and each form of a value. It is only read.
const everySetting = `data: etcd://node-1:2379,node-2:2379/gavel
witness: /var/lib/witness
grpc: 0.0.0.0:8440
advertise: node-1:8440
http: 0.0.0.0:8441
resource:
  - bank_a=env:BANK_A
  - bank_b=file:/etc/gavel/bank_b
  - stock=grpc://stock:7450
execute:
  bank_a: env:BANK_A_SQL
  stock:
publish: {orders: "env:KAFKA", "*": "nats://nats:4222"}
access: /etc/gavel/access.yaml
accept-foreign: [bank_a, bank_b]
accept-identity: stock
accept-no-witness: true
experimental-mysql: true
timeout: 45s
max-timeout: 1h30m
grace: 2500ms
sweep: 3s
retention: 7d
classic: true
call-timeout: 8s
drain: 1m
history: 2GiB
max-calls: 5000
silent-client: 7s
explain: true
tls: /etc/gavel/tls
tls-cert: /etc/gavel/cert.pem
tls-key: /etc/gavel/key.pem
tls-ca: /etc/gavel/ca.pem
client-tls: /etc/gavel/operator
client-tls-cert: /etc/gavel/operator.pem
client-tls-key: /etc/gavel/operator.key
client-tls-ca: /etc/gavel/ca.pem
client-token: env:TOKEN
insecure: true
log-format: text
log-level: debug
`

// principals is an access file without issuers. The token of each name is gavel_NAME.
func principals() string {
	return fmt.Sprintf(`principals:
  shop:
    role: client
    resources: [bank_a, stock]
    labels: ["order *"]
    locks: ["shop *"]
    execute: [bank_a]
    joins: [checkout]
    transactions: 200
    calls-per-second: 1000
    token: sha256:%x
  grafana: {role: viewer, methods: ["List*"], token: "sha256:%x"}
  "spiffe://example.org/ops/*": {role: operator}
  local: {role: operator}
`, sha256.Sum256([]byte("gavel_shop")), sha256.Sum256([]byte("gavel_grafana")))
}

// issuers follows principals. A provider on this machine takes the place of the URL.
const issuers = `  "sso:ann@example.org": {role: viewer}
groups:
  "sso:sre": {role: operator}
issuers:
  - url: https://login.example.org
    audience: [console, gavel]
    claim: email
    groups: teams
    prefix: "sso:"
    tls-ca: tls/app/ca.pem
`

// unpack writes the files of a text to a new directory.
func unpack(t *testing.T, text string) (dir string) {
	t.Helper()
	dir = t.TempDir()
	for name, body := range files(text) {
		save(t, filepath.Join(dir, name), body)
	}
	return dir
}

// TestStoredSettings: the settings files of a release mean the same, and a coordinator runs by
// them. Its clients and the cookies of browsers keep their tokens.
func TestStoredSettings(t *testing.T) {
	stored{
		file: "settings.txt",
		make: func(t *testing.T) string {
			return "-- runnable.yaml --\n" + runnable + "-- access.yaml --\n" + principals() +
				"-- every.yaml --\n" + everySetting + "-- package.yaml --\n" +
				load(t, filepath.Join(root, "deploy/etc/coordinator.yaml")) + "-- ha.yaml --\n" +
				load(t, filepath.Join(root, "deploy/ha/systemd/coordinator.yaml"))
		},
		tell: func(t *testing.T, store string) (result string) {
			dir := unpack(t, store)
			for _, name := range []string{"every.yaml", "package.yaml", "ha.yaml"} {
				result += output(t, dir, 0, gavel(t), "released", "settings", name)
			}
			return result + runBySettings(t, dir)
		},
		damage: []planted{{"max-timeout: 2m", "max-timeout: 4m", "shop begins for 180s was"}},
	}.check(t)
}

// runBySettings starts a coordinator with runnable.yaml, and calls it.
func runBySettings(t *testing.T, dir string) (result string) {
	must(t, testdb.InitLog(filepath.Join(dir, "log")))
	address := startCoordinator(t, dir, nil, "--config", "runnable.yaml")
	awaitReady(t, address)
	call := func(what, method, path, body, header, value string) {
		status, _ := send(t, method, address+path, body, header, value)
		result += fmt.Sprintf("%s = %d\n", what, status)
	}
	for _, name := range []string{"shop", "grafana", "stranger"} {
		for _, timeout := range []string{"60s", "180s"} {
			call(name+" begins for "+timeout, http.MethodPost,
				"/gavel.v1.TransactionService/BeginTransaction",
				`{"resources": ["stock"], "label": "order 7", "timeout": "`+timeout+`"}`,
				"Authorization", "Bearer gavel_"+name)
		}
		call("the cookie of "+name, http.MethodGet, "/console/resources", "", "Cookie",
			"gavel_token=gavel_"+name)
	}
	return result
}

// TestStoredAccess: the access file of a release gives the same rights to the same clients, and no
// others.
func TestStoredAccess(t *testing.T) {
	stored{
		file: "access.txt",
		make: func(*testing.T) string { return "-- access.yaml --\n" + principals() + issuers },
		tell: func(t *testing.T, store string) string {
			dir := unpack(t, store)
			output(t, dir, 0, gavel(t), "init", "certs", "tls")
			return sorted(output(t, dir, 0, gavel(t), "released", "access", "access.yaml"))
		},
		damage: []planted{{"groups: teams", "groups: roles", "bob of sre forgets was allowed"}},
	}.check(t)
}
