//go:build integration || soak

package system

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/gavel-tx/gavel/client/remote"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/txn"
)

// planted is in every secret that these tests give away. No encoding of a URL changes it.
const planted = "Pl4ntedHunter2"

// ofClient is the token of a client. That of the operator is the password itself.
const ofClient = planted + "-shop"

// rights are those of the two, with the hashes of their tokens.
const rights = `principals:
  operator: {role: operator, token: "sha256:%x"}
  shop: {role: client, resources: ["*"], execute: ["*"], token: "sha256:%x"}
`

// passwordCase is a way to give the password of a database.
type passwordCase struct {
	// name is also that of the resource.
	name string
	// url is the database's, and by is how it is given: env, file, or in the arguments.
	url, by string
	// works: the database accepts it.
	works bool
}

func passwordCases(t *testing.T) []passwordCase {
	r := newRig(t, rig.DatabaseConfig{})
	d, login := r.Databases[0], newName("login")
	execSQL(t, d, "CREATE ROLE "+login+" LOGIN IN ROLE gavel PASSWORD '"+planted+"'")
	host := d.Addr() + "/" + d.Database
	gone := testmain.RefusingAddr(t)
	user, owner := "postgres://"+login+":"+planted, "?gavel_owner_role=gavel_owner"
	return []passwordCase{
		{"working", user + "@" + host + owner, "env", true},
		{"parameter", "postgres://" + login + "@" + host + owner + "&password=" + planted,
			"file", true},
		{"wrong", user + "x@" + host + owner, "file", false},
		{"refused", user + "@" + gone + "/postgres" + owner, "", false},
		{"pairs", "host=" + strings.Replace(gone, ":", " port=", 1) + " user=gavel dbname=d " +
			"password = " + planted, "env", false},
		{"invalid", user + "@" + host + "?sslmode=never&sslpassword=" + planted, "file", false},
		{"broken", user + "%zz@" + host, "env", false},
		{"mysql", "mysql://gavel:" + planted + "@" + gone + "/d", "env", false},
	}
}

// leakSearch is where processes run that know the password of one case.
type leakSearch struct {
	*testing.T
	passwordCase
	// ref leads to the URL, config is a settings file with it, and access has the hashes of tokens.
	ref, config, access string
	env                 []string
	// dir takes all that the processes write. It has a log.
	dir, log string
	// coordinator runs, if it accepts the URL. id is a transaction there.
	coordinator *process
	id          txn.ID
}

func (p passwordCase) in(t *testing.T) *leakSearch {
	t.Helper()
	dir, secret := t.TempDir(), t.TempDir()
	gone := testmain.RefusingAddr(t) // No command dials the default address.
	g := &leakSearch{T: t, passwordCase: p, dir: dir, log: filepath.Join(dir, "log"),
		config: filepath.Join(secret, "settings.yaml"),
		access: filepath.Join(secret, "access.yaml"),
		env: []string{"PGPASSWORD=" + planted, "TMPDIR=" + dir, "HOME=" + dir,
			"PLANTED=" + p.url, "TOKEN=" + planted, "GAVEL_ADDR=" + gone,
			"BROKER=http://gavel:" + planted + "@" + gone + "/", "CLIENT=" + ofClient}}
	switch p.by {
	case "env":
		g.ref = "env:PLANTED"
	case "file":
		g.ref = "file:" + filepath.Join(secret, "url")
	default:
		g.ref = p.url
	}
	for name, text := range map[string]string{"url": p.url,
		"settings.yaml": fmt.Sprintf("data: %s\nresource:\n  %s: %q\ngrpc: %q\nhttp: %[4]q\n",
			g.log, p.name, g.ref, gone),
		"access.yaml": fmt.Sprintf(rights, sha256.Sum256([]byte(planted)),
			sha256.Sum256([]byte(ofClient)))} {
		must(t, os.WriteFile(filepath.Join(secret, name), []byte(text), 0o600))
	}
	must(t, testdb.InitLog(g.log))
	return g
}

// arguments are those without which a command does nothing. A new command may need a line here.
func (g *leakSearch) arguments(name string) []string {
	id, file := g.id.String(), func(name string) string { return filepath.Join(g.dir, name) }
	return map[string][]string{
		"debug bundle": {"--out", file("bundle.tar.gz")}, "dev": {"--go"},
		"exec":         {"--timeout", "1s", g.name, "SELECT 1"},
		"access check": {g.access}, "kv compact": {file("store")}, "log adopt": {g.log},
		"log dump": {g.log},
		"log init": {file("new")}, "log move": {g.log, file("moved")}, "log stat": {g.log},
		"log verify": {g.log}, "resource add": {g.name}, "resource drain": {g.name},
		"resource pause": {g.name}, "resource resume": {g.name}, "resource rm": {g.name},
		"init schema": {"--role", "gavel"}, "status top": {"--once", "--every", "10ms"},
		"tx forget": {id, "--reason", "why"}, "tx resolve": {id, "--abort", "--dry-run"},
		"tx retry": {id}, "tx rollback": {id, "--reason", "why"}, "tx show": {id},
	}[name]
}

// planted gives a command each of its flags that leads to the password.
func (g *leakSearch) planted(c command) []string {
	args := append(strings.Fields(c.name), g.arguments(c.name)...)
	give := func(flag, value string) {
		if c.has(flag) {
			args = append(args, "--"+flag+"="+value)
		}
	}
	for flag, help := range c.flags {
		mysql := strings.HasPrefix(g.url, "mysql")
		switch {
		case flag == "replicas": // It would take the place of the coordinator.
		case flag == "publish":
			give(flag, g.name+"=env:BROKER")
		case isNamed(help):
			give(flag, g.name+"="+g.ref)
		case strings.Contains(help, "`URL`") && (flag == "mysql") == mysql:
			give(flag, g.ref)
		}
	}
	give("config", g.config)
	give("token", map[bool]string{true: "env:CLIENT", false: "env:TOKEN"}[c.name == "exec"])
	give("access", g.access)
	if c.name == "recover" {
		give("data", g.log)
	}
	if c.serves() {
		give("name", g.name)
		give("owner-role", "gavel_owner")
		return append(args, "--data="+g.log, "--grpc=127.0.0.1:0", "--http=127.0.0.1:0",
			"--drain=10ms")
	}
	if g.coordinator != nil && c.name != "dev" {
		give("coordinator", g.coordinator.grpc)
		give("http", g.coordinator.http)
	}
	return args
}

// start starts a command, and returns when it has ended, serves, or follows the transactions.
func (g *leakSearch) start(c command, args []string) *process {
	g.Helper()
	p := startProcess(g.T, false, g.env, args...)
	testmain.Await(g, strings.Join(args, " "), func() bool {
		if c.name == "tx tail" && g.coordinator != nil {
			g.begin()
		}
		p.grpc, p.http = p.address("gRPC"), p.address("HTTP")
		return p.Ended() || c.serves() && p.http != "" ||
			(c.name == "tx tail" || c.name == "snapshot") && p.out.String() != "" ||
			c.name == "outbox relay" // it is silent while there is nothing to send
	})
	return p
}

// stop ends a command, and looks for the password in what it has printed.
func (g *leakSearch) stop(args []string, p *process) {
	g.Helper()
	_ = syscall.Kill(p.PID(), syscall.SIGTERM) // it may have ended
	<-p.Done()
	g.check("gavel "+strings.Join(args, " "), p.out.String()+p.log.String())
}

// begin makes a transaction at the coordinator, and rolls it back.
func (g *leakSearch) begin() {
	g.Helper()
	c, err := remote.Dial(g.coordinator.grpc, remote.WithToken(ofClient))
	if err != nil {
		g.Fatal(err)
	}
	defer c.Close()
	b, err := c.Begin(g.Context(), txn.BeginRequest{})
	if err == nil {
		_, err = c.Rollback(g.Context(), b.ID, "no work")
	}
	if err != nil {
		g.Fatal(err)
	}
	g.id = b.ID
}

// check fails the test if a text has the password.
func (g *leakSearch) check(where, text string) {
	g.Helper()
	if i := strings.Index(strings.ToLower(text), strings.ToLower(planted)); i >= 0 {
		g.Errorf("%s shows the password: …%s", strings.ReplaceAll(where, planted, "[password]"),
			text[max(0, i-150):min(len(text), i+20)])
	}
}

// checkFiles looks for the password in every file that was written.
func (g *leakSearch) checkFiles() {
	g.Helper()
	err := filepath.WalkDir(g.dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() {
			return err
		}
		body, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		if strings.HasSuffix(path, ".gz") {
			zip, err := gzip.NewReader(bytes.NewReader(body))
			if err != nil {
				return err
			}
			if body, err = io.ReadAll(zip); err != nil {
				return err
			}
		}
		if bytes.Contains(body, []byte(planted)) {
			g.Errorf("%s has the password", path)
		}
		return nil
	})
	if err != nil {
		g.Fatal(err)
	}
}

// checkPages looks for the password in every page of a server, also for a client that sends it.
func (g *leakSearch) checkPages(p *process) {
	g.Helper()
	get := func(t *testing.T, path string) (int, string) {
		r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+p.http+path,
			nil)
		must(t, err)
		r.Header.Set("Authorization", "Bearer "+planted)
		r.AddCookie(&http.Cookie{Name: "gavel_token", Value: planted})
		r.Close = true
		return fetch(t, http.DefaultClient, r)
	}
	r := newPageReader(g.T, get)
	r.most = 20
	for _, path := range []string{"/", "/livez", "/readyz?verbose", "/ownerz", "/statusz",
		"/metrics",
		"/debug/pprof/goroutine?debug=2", "/debug/pprof/cmdline", "/debug/pprof/heap?debug=1",
		"/debug/vars", "/debug/pprof/"} {
		_, body := get(g.T, path)
		g.check(p.http+path, body)
	}
	if _, body := get(g.T, "/console/"); strings.Contains(body, "<html") {
		r.read("/console/")
	}
	g.check("the console", r.text.String())
	for _, token := range []string{planted, planted + "x"} {
		resp, err := http.PostForm("http://"+p.http+"/console/login", url.Values{"token": {token}})
		if err != nil {
			g.Fatal(err)
		}
		body, err := io.ReadAll(resp.Body)
		if err = errors.Join(err, resp.Body.Close()); err != nil {
			g.Fatal(err)
		}
		g.check("/console/login", string(body))
	}
}

// nameAsLog gives the URL as the place of a log, in each way that a command takes one.
func (g *leakSearch) nameAsLog(all []command) {
	g.Helper()
	for _, c := range all {
		if args, ok := map[string][]string{"log stat": {"log", "stat", g.ref},
			"tx ls": {"tx", "ls", "--replicas=" + g.ref}}[c.name]; ok {
			g.stop(args, g.start(c, args))
		}
	}
}

// reads reports whether a command shows what the coordinator knows about its databases.
func reads(c command) bool {
	return slices.Contains([]string{"debug bundle", "exec", "resource ls", "tx ls"}, c.name)
}

func TestPasswordIsPrintedNowhere(t *testing.T) {
	t.Parallel()
	checkPasswordCases(t, passwordCases(t)[:1])
}

// checkPasswordCases gives a password to every command that takes one, in each way, and looks
// for it in all that they print, serve and write.
func checkPasswordCases(t *testing.T, cases []passwordCase) {
	all := allCommands(t)
	for i, p := range cases {
		t.Run(p.name, func(t *testing.T) {
			g := p.in(t)
			servers := map[string]*process{}
			for _, c := range all {
				if c.serves() {
					args := g.planted(c)
					servers[strings.Join(args, " ")] = g.start(c, args)
				}
			}
			for line, s := range servers {
				if strings.HasPrefix(line, "coordinator") && !s.Ended() {
					g.coordinator = s
					g.begin()
				}
			}
			for _, c := range all {
				// What the password cannot reach is tried with the first one only. The demo makes
				// its own databases, and takes half a minute.
				if c.serves() || c.name == "demo" || i > 0 && !c.takesURL() && !reads(c) {
					continue
				}
				args := g.planted(c)
				run := g.start(c, args)
				g.stop(args, run)
				if strings.Contains(run.log.String(), "--help") {
					t.Errorf("gavel %s needs other arguments here: %s", c.name, run.log)
				}
			}
			g.nameAsLog(all)
			for line, s := range servers {
				if !s.Ended() {
					g.checkPages(s)
				} else if p.works {
					t.Errorf("gavel %s ended: %s", line, s.log)
				}
				g.stop([]string{line}, s)
			}
			g.checkFiles()
		})
	}
}
