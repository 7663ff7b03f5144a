//go:build integration || soak

package system

import (
	"bytes"
	"encoding/json"
	"net/http"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"unicode"

	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"

	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// colours are what gavel itself writes to a terminal besides text.
var colours = regexp.MustCompile("\x1b\\[[0-9;]*m")

// forged finds a line that only a text of a client can have.
var forged = regexp.MustCompile(`(?m)^(00:00:00 ERR forged|\{"msg":"forged"|\[\+\]forged|forged)`)

// checkPlain fails the test if an output has what is neither text nor the end of a line, or a line
// that a client has made up.
func checkPlain(t *testing.T, where, output string) {
	t.Helper()
	checkSigns(t, where, output)
	if line := forged.FindString(output); line != "" {
		t.Errorf("%s has the forged line %q", where, line)
	}
}

// checkSigns fails the test if a text has a character that cannot be seen.
func checkSigns(t *testing.T, where, output string) {
	t.Helper()
	for i, r := range output {
		if !unicode.IsGraphic(r) && !strings.ContainsRune("\n\t", r) {
			t.Errorf("%s has %U: %q", where, r, output[max(0, i-60):min(len(output), i+20)])
			return
		}
	}
}

// TestTextsInTerminals: commands print texts of clients, services and operators so that they move
// no cursor, make no further line and hide nothing.
func TestTextsInTerminals(t *testing.T) {
	t.Parallel()
	s, resources := startWithHostileResources(t, true)
	tail := startProcess(t, true, nil, append([]string{"tx", "tail", "--coordinator", s.grpc},
		formatTLSFlags(s.files)...)...)
	ids := s.sendTexts(t, resources)
	last := nastyTexts()[len(nastyTexts())-1].text
	testmain.Await(t, "the watcher has seen the last text", func() bool {
		return strings.Contains(tail.out.String(), last)
	})
	_ = syscall.Kill(tail.PID(), syscall.SIGINT)
	<-tail.Done()
	checkScreen(t, "gavel tx tail", tail.out.String()+tail.log.String())

	grpc := []string{"--coordinator", s.grpc}
	lines := [][]string{{"tx", "ls"}, {"tx", "ls", "--finished"}, {"resource", "ls"},
		{"status", "top", "--once", "--every", "10ms", "--http", s.http},
		{"status", "--details", "--http", s.http},
		{"status", "check", "--http", s.http}, {"status", "check", "-o", "prometheus", "--http",
			s.http}}
	for i := range lines[:3] {
		lines[i] = append(lines[i], grpc...)
	}
	for _, id := range ids {
		lines = append(lines, append([]string{"tx", "show", id.String()}, grpc...))
	}
	doctor := []string{"doctor", "--http", s.http, "--coordinator", s.grpc}
	for _, h := range resources {
		doctor = append(doctor, "--resource", h.name+"=grpc://"+h.addr)
	}
	for _, line := range append(lines, doctor) {
		p := startProcess(t, true, nil, append(line, formatTLSFlags(s.files)...)...)
		<-p.Done()
		if p.out.String() == "" || strings.HasPrefix(p.log.String(), "error: ") {
			t.Errorf("gavel %v: %s", line, p.log)
		}
		checkScreen(t, "gavel "+strings.Join(line, " "), p.out.String()+p.log.String())
	}
	for _, n := range nastyTexts() {
		p := startProcess(t, true, nil, append([]string{"exec", "--coordinator", s.grpc, "db",
			formatFailingSQL(n.text)}, formatTLSFlags(s.files)...)...)
		<-p.Done()
		if p.State().ExitCode() != 6 {
			t.Errorf("exit code %d: %s", p.State().ExitCode(), p.log)
		}
		checkScreen(t, "gavel exec", p.log.String())
	}
	_ = syscall.Kill(s.PID(), syscall.SIGTERM)
	<-s.Done()
	checkScreen(t, "the server log in a terminal", s.log.String())
}

// checkScreen is checkPlain for a terminal, which ends its lines by two characters.
func checkScreen(t *testing.T, where, output string) {
	t.Helper()
	output = colours.ReplaceAllString(strings.ReplaceAll(output, "\r\n", "\n"), "")
	checkPlain(t, where, output)
}

// TestTextsInServerLogs: every event is one line, in each format.
func TestTextsInServerLogs(t *testing.T) {
	t.Parallel()
	for _, format := range []string{"json", "text"} {
		t.Run(format, func(t *testing.T) {
			s, resources := startWithHostileResources(t, false, "--log-format", format)
			s.sendTexts(t, resources)
			_ = syscall.Kill(s.PID(), syscall.SIGTERM)
			<-s.Done()
			checkPlain(t, "the server log", s.log.String())
			event := regexp.MustCompile(`^\d\d:\d\d:\d\d (INF|WRN|ERR) `)
			for line := range strings.Lines(s.log.String()) {
				var fields map[string]any
				if format == "json" && json.Unmarshal([]byte(line), &fields) != nil ||
					format == "text" && !event.MatchString(line) {
					t.Errorf("not an event: %q", line)
				}
			}
			if !strings.Contains(s.log.String(), mark) {
				t.Error("the server log has none of the texts")
			}
		})
	}
}

// get asks for a page as an operator, and returns its status and text.
func (s *tlsClient) get(t *testing.T, path string) (int, string) {
	t.Helper()
	return s.ask(t, http.MethodGet, path, "")
}

func (s *tlsClient) ask(t *testing.T, method, path, body string) (int, string) {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), method, "https://"+s.http+path,
		strings.NewReader(body))
	must(t, err)
	if body != "" {
		r.Header.Set("Content-Type", "application/json")
	}
	return fetch(t, s.web, r)
}

// checkProbes looks at what programs read: metrics and checks.
func (s *tlsClient) checkProbes(t *testing.T) {
	t.Helper()
	_, text := s.get(t, "/metrics")
	parser := expfmt.NewTextParser(model.LegacyValidation)
	families, err := parser.TextToMetricFamilies(strings.NewReader(text))
	if err != nil || len(families) < 20 {
		t.Errorf("%d metrics: %v", len(families), err)
	}
	if strings.Contains(text, mark) {
		t.Error("metrics have a text of a client, so any client can add series")
	}
	testmain.Await(t, "an error of a resource in /readyz", func() bool {
		_, text = s.get(t, "/readyz?verbose")
		return strings.Contains(text, mark)
	})
	checkPlain(t, "/readyz", text)
}

// checkJSON finds each text as it was sent, in what commands and the API return.
func (s *tlsClient) checkJSON(t *testing.T) {
	t.Helper()
	const list = "/gavel.v1.TransactionService/ListTransactions"
	_, answer := s.ask(t, http.MethodPost, list, `{"finished": true, "pageSize": 1000}`)
	r := runGavel(t, append([]string{"tx", "ls", "--finished", "-o", "json", "--coordinator",
		s.grpc}, formatTLSFlags(s.files)...)...)
	checkPlain(t, "gavel tx ls -o json", r.out)
	for where, body := range map[string]string{list: answer, "gavel tx ls -o json": r.out} {
		var all struct{ Transactions []struct{ Reason string } }
		if err := json.NewDecoder(bytes.NewBufferString(body)).Decode(&all); err != nil {
			t.Errorf("%s: %v", where, err)
		}
		found := map[string]bool{}
		for _, one := range all.Transactions {
			found[one.Reason] = true
		}
		for _, n := range nastyTexts() {
			if !found[n.text] {
				t.Errorf("%s has no reason with the text of %q", where, n.name)
			}
		}
	}
}
