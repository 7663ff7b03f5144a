//go:build integration || soak

package clients

import (
	"crypto/tls"
	"crypto/x509"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"

	"github.com/gavel-tx/gavel/internal/base/userfile"
	"github.com/gavel-tx/gavel/internal/coordinator/server/web"
)

// expectMove runs a transfer, wants it committed, and opens a new account.
func (c *trial) expectMove(what string) {
	c.expect(c.attemptOnly(transaction(c.debit, c.credit)), what, ok)
	c.expectChanges(-30, 30)
	c.openAccount()
}

// neverAnswer looks like a paused coordinator, whose kernel still accepts connections.
func neverAnswer(_ http.ResponseWriter, r *http.Request) {
	// The server notices a closed connection only after the body has been read.
	if _, err := io.Copy(io.Discard, r.Body); err == nil {
		<-r.Context().Done()
	}
	panic(http.ErrAbortHandler)
}

// silentOwner: a call may use up all its time at the first address. The next call goes elsewhere.
func silentOwner(c *trial) {
	c.settings.Coordinators = append([]string{c.startServer(neverAnswer).URL}, c.front.urls...)
	c.settings.ConnectMS = shortTimeout.Milliseconds()
	c.expectAtomic(c.attemptOnly(transaction(c.debit, c.credit)))
	c.openAccount()
	c.expectMove("the transaction after a silent coordinator")
}

// cannedReply is a response that no coordinator has sent.
type cannedReply struct {
	status int
	body   string
}

func (r cannedReply) ServeHTTP(out http.ResponseWriter, _ *http.Request) {
	out.Header().Set("Content-Type", "application/json")
	out.WriteHeader(r.status)
	_, _ = io.WriteString(out, r.body) // The client may have left.
}

var gatewayReplies = []cannedReply{
	{200, `{"status":"maintenance"}`},
	{200, `{"transaction":{}}`},
	{200, `{"transaction":{"outcome":"OUTCOME_UNKNOWN"}}`},
	{200, `null`},
	{200, `<html>maintenance</html>`},
	{504, `{"message":"timeout","details":"upstream"}`},
	{504, `{"code":504,"details":[1,null]}`},
	{504, `{"details":[{"type":"google.rpc.ErrorInfo","debug":"upstream"}]}`},
	{409, `{"code":"aborted"}`},
}

// interceptOnce has f see the next call of a method.
func (c *trial) interceptOnce(method string, f func(*exchange)) {
	var isTaken atomic.Bool
	c.intercept(method, func(x *exchange) {
		if !isTaken.Swap(true) {
			f(x)
		}
	})
}

// killDuringCommit kills the driver when the whole party has arrived. A client repeats a call that
// takes long. So later requests for the commit wait for the kill, and are then lost.
func (c *trial) killDuringCommit() {
	killed := make(chan struct{})
	defer close(killed)
	c.intercept("CommitTransaction", func(x *exchange) {
		<-killed
		x.lose = true
	})
	c.party.meet(c.driver.Kill)
}

// rollBackFirst ends the transaction of a request before the coordinator gets that request.
func (c *trial) rollBackFirst(x *exchange) {
	id := object{"transactionId": x.request["transactionId"]}
	c.must(c.ask(web.Path+"RollbackTransaction", id, &object{}))
}

// gatewayReply: a reply without a valid outcome is no answer, so the client asks again.
func gatewayReply(c *trial) {
	c.useGateway(c.serveGateway)
	for _, reply := range gatewayReplies {
		c.interceptOnce("CommitTransaction", func(x *exchange) {
			c.rollBackFirst(x)
			x.reply = reply
		})
		o := c.attemptOnly(transaction(c.debit, c.credit))
		c.expect(o, "a rollback behind the reply "+reply.body, aborted)

		c.interceptOnce("BeginTransaction", func(x *exchange) { x.reply = reply })
		c.interceptOnce("CommitTransaction", func(x *exchange) {
			x.forward()
			x.reply = reply
		})
		c.expectMove("a commit behind the reply " + reply.body)
	}

	c.settings.PatienceMS = (shortTimeout / 3).Milliseconds()
	for _, method := range []string{"CommitTransaction", "GetTransaction"} {
		c.intercept(method, func(x *exchange) {
			x.forward()
			x.reply = gatewayReplies[0]
		})
	}
	o := c.attemptOnly(transaction(c.debit, c.credit).withRetries(2))
	c.expect(o, "a transaction without any valid reply", inDoubt)
}

// announcesWork: a stopping coordinator admits only a Begin that announces earlier work.
func announcesWork(c *trial) {
	c.usePlainCommit()
	var hasWork atomic.Bool
	c.useGateway(func(out http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/BeginTransaction") {
			hasWork.Store(r.Header.Get("Gavel-Has-Work") == "1")
		}
		c.serveGateway(out, r)
	})
	if c.expectMove("the transaction that names both banks"); hasWork.Load() {
		c.errorf("a Begin before any work has the header Gavel-Has-Work")
	}
	c.openAccount()
	c.expectCommit(c.attemptOnly(single(c.update(bankA, -30), join(bankB), c.credit)))
	if !hasWork.Load() {
		c.errorf("the Begin of a late join lacks the header Gavel-Has-Work")
	}
}

// renewedCertificate: the client's files are replaced, and the server rejects the old certificate.
func renewedCertificate(c *trial) {
	var current atomic.Pointer[tls.Config]
	s := c.newServer(c.serveGateway)
	s.TLS = &tls.Config{GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
		return current.Load(), nil
	}}
	s.StartTLS()
	c.settings.Coordinators, c.settings.TLS = []string{s.URL}, c.t.TempDir()
	for _, which := range []string{"first", "renewed"} {
		current.Store(c.issueCertificates(c.settings.TLS))
		s.CloseClientConnections()
		c.expectMove("the transaction with the " + which + " certificate")
	}

	// A new client refuses a file above the limit, and does not read it.
	c.settings.TLS = c.t.TempDir()
	c.issueCertificates(c.settings.TLS)
	c.must(os.Truncate(filepath.Join(c.settings.TLS, "key.pem"), userfile.MaxCredentials+1))
	o := c.attemptOnly(transaction(c.debit, c.credit))
	if !strings.Contains(o.Message, "must be at most 16777216 bytes") {
		c.errorf("the error does not name the limit for the key's file: %s", o.Message)
	}
}

// issueCertificates creates an authority, moves a client's files into a directory, and returns the
// configuration of a server that trusts only this authority.
func (c *trial) issueCertificates(clientDir string) *tls.Config {
	dir := filepath.Join(c.t.TempDir(), "certs")
	if out, err := exec.Command(c.Gavel, "init", "certs", dir, "--client", "app",
		"--server", "server,127.0.0.1").CombinedOutput(); err != nil {
		c.errorf("create certificates: %w\n%s", err, out)
	}
	for _, name := range []string{"ca.pem", "cert.pem", "key.pem"} {
		c.must(os.Rename(filepath.Join(dir, "app", name), filepath.Join(clientDir, name)))
	}
	pair, err := tls.LoadX509KeyPair(dir+"/server/cert.pem", dir+"/server/key.pem")
	c.must(err)
	authority, err := os.ReadFile(dir + "/server/ca.pem")
	c.must(err)
	trusted := x509.NewCertPool()
	trusted.AppendCertsFromPEM(authority)
	return &tls.Config{Certificates: []tls.Certificate{pair}, ClientCAs: trusted,
		ClientAuth: tls.RequireAndVerifyClientCert, SessionTicketsDisabled: true}
}

// bearerToken: a function supplies the current token, and no error shows a malformed token.
func bearerToken(c *trial) {
	var last atomic.Value
	c.useGateway(func(out http.ResponseWriter, r *http.Request) {
		last.Store(r.Header.Get("Authorization"))
		c.serveGateway(out, r)
	})
	c.settings.TokenFile = filepath.Join(c.t.TempDir(), "token")
	for _, token := range []string{"first", "second"} {
		c.must(os.WriteFile(c.settings.TokenFile, []byte(token), 0o600))
		if c.expectMove("the transaction with a token"); last.Load() != "Bearer "+token {
			c.errorf("the client has sent the token %q, want %s", last.Load(), token)
		}
	}

	const secret, malformed = "sesame", "sesame\nsesame"
	expectRefusal := func() {
		o := c.attemptOnly(transaction(c.debit, c.credit))
		if c.expectRollback(o); strings.Contains(o.Message, secret) {
			c.errorf("the error shows the token: %s", o.Message)
		}
	}
	// A client may call the function again until this time is over.
	c.settings.ConnectMS = (shortTimeout / 3).Milliseconds()
	c.must(os.WriteFile(c.settings.TokenFile, []byte(malformed), 0o600))
	expectRefusal()
	c.settings.TokenFile, c.settings.Token = "", malformed
	expectRefusal()
}

func underscoreHost(c *trial) {
	url := c.startServer(c.serveGateway).URL
	c.settings.Coordinators = []string{strings.Replace(url, "127.0.0.1", underscoreName, 1)}
	c.expectMove("the transaction at a host with an underscore")
}

// executes: the coordinator runs the statements once. Plain commit must not bypass the key.
func executes(c *trial) {
	c.usePlainCommit()
	floats := sql(bankA, `SELECT 1 / CAST(($1::float8 = 'NaN' AND $2::float8 = 'Infinity'
		AND $3::float8 = '-Infinity' AND $4::float8 = 1.5) IS TRUE AS int)`)
	floats.Floats = []string{"NaN", "Infinity", "-Infinity", "1.5"}
	c.expect(c.attemptOnly(execute(floats)), "a statement with NaN and infinities", ok)

	for _, group := range []bool{false, true} {
		newRequest := func(statements ...step) step {
			s := execute(statements...)
			s.Group = group
			return s
		}
		o := c.attemptOnly(newRequest(c.update(bankB, 5000), c.update(bankA, -5000)))
		c.expectRollback(o, aborted)
		c.expectState(o, "23514", false)

		keyed := newRequest(c.update(bankA, -30))
		keyed.Key = newName()
		c.expectDebit(c.attemptOnly(keyed, keyed))

		c.interceptOnce("ExecuteTransaction", func(x *exchange) {
			if (x.request["group"] == true) != group {
				c.errorf("the request has group %v, want %v", x.request["group"], group)
			}
			x.forward()
			x.lose = true
		})
		c.expectCommit(c.attemptOnly(newRequest(c.update(bankA, -30), c.update(bankB, 30))))
		c.openAccount()
	}
	for _, reply := range gatewayReplies {
		c.interceptOnce("ExecuteTransaction", func(x *exchange) { x.reply = reply })
		c.expectDebit(c.attemptOnly(execute(c.update(bankA, -30))))
	}
	executeAfterUnknownOutcome(c)
}

// executeAfterUnknownOutcome: a later refusal does not prove that the request has changed nothing.
func executeAfterUnknownOutcome(c *trial) {
	var calls atomic.Int32
	c.intercept("ExecuteTransaction", func(x *exchange) {
		switch calls.Add(1) {
		case 1:
			x.forward()
			x.reply = cannedReply{503, `{"code":"unavailable","details":[
				{"type":"google.rpc.ErrorInfo","debug":{"reason":"OUTCOME_UNKNOWN"}}]}`}
		case 2:
			x.reply = cannedReply{401, `{"code":"unauthenticated"}`}
		}
	})
	o := c.attemptOnly(execute(c.update(bankA, -30)))
	c.expect(o, "a request with an unknown outcome", ok)
	c.expectDebit(o)
}
