//go:build integration || soak

package compose

import (
	"encoding/json"
	"regexp"
	"strings"
	"testing"
)

const tutorialFile = "docker-compose.yml"

// tutorial has the commands in the first comment of the file.
type tutorial struct{ transfer, status, exports string }

func readTutorial(t *testing.T) tutorial {
	t.Helper()
	comment, _, _ := strings.Cut(read(t, tutorialFile), "\nname:")
	blocks := regexp.MustCompile(`(?m)(^#   .*\n)+`).FindAllString(comment, -1)
	for i := range blocks {
		blocks[i] = strings.ReplaceAll(blocks[i], "#   ", "")
	}
	if len(blocks) != 4 || !strings.HasPrefix(blocks[0], "docker compose up --build ") {
		t.Fatalf("want up, a transfer, status and exports, got %q", blocks)
	}
	return tutorial{blocks[1], blocks[2], blocks[3]}
}

// Until 0.4.0, docker-compose.yml had the services and volumes of sidecars.yaml. Its log, data and
// prepared branches must carry over, even if the sidecars' containers are left running.
func TestTutorialOpensReleasedVolumes(t *testing.T) {
	tu, s := readTutorial(t), newStack(t)
	s.up("deploy/compose/sidecars.yaml")
	committed := s.prepareAsAdministrator("CREATE TABLE mine AS SELECT 1 AS n")
	s.paste(post("CommitTransaction", committed), "OUTCOME_COMMITTED")
	s.prepareAsAdministrator("UPDATE mine SET n = 100")
	s.running["coordinator"].Kill()
	delete(s.running, "coordinator")
	s.stop("bank-a", "bank-b") // Compose replaces the containers whose definition has changed.

	s.up(tutorialFile)
	s.paste(tu.transfer, "OUTCOME_COMMITTED", `"970"`, `"1030"`)
	s.paste(post("GetTransaction", committed), "OUTCOME_COMMITTED")
	// This statement waits until recovery has rolled the undecided branches back.
	next := s.prepareAsAdministrator("UPDATE mine SET n = n + 1")
	s.paste(post("CommitTransaction", next), "OUTCOME_COMMITTED")
	for _, bank := range []string{"bank-a", "bank-b"} {
		s.paste(asAdministrator(bank, "SELECT 'n', n FROM mine"), "n|2\n")
	}
	s.down()
}

func post(method, body string) string {
	return "curl -sS http://127.0.0.1:7441/gavel.v1.TransactionService/" + method +
		" -H 'Content-Type: application/json' -d '" + body + "'"
}

func asAdministrator(service, sql string) string {
	return "docker compose exec -T " + service + ` psql -h localhost -U bank -Atc "` + sql + `"`
}

// prepareAsAdministrator prepares sql in both databases, and returns a request with the id.
func (s *stack) prepareAsAdministrator(sql string) string {
	s.Helper()
	var begun struct {
		TransactionID string
		Branches      []struct{ Resource, PreparedName string }
	}
	out := s.paste(post("BeginTransaction",
		`{"resources": ["bank_a", "bank_b"], "timeout": "120s"}`),
		"preparedName")
	if err := json.Unmarshal([]byte(out), &begun); err != nil {
		s.Fatal(err)
	}
	for _, b := range begun.Branches {
		s.paste(asAdministrator(strings.Replace(b.Resource, "_", "-", 1),
			"BEGIN; SET LOCAL lock_timeout = '1min'; "+sql+
				"; PREPARE TRANSACTION '"+b.PreparedName+"'"))
	}
	return `{"transactionId": "` + begun.TransactionID + `"}`
}
