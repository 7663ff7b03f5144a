//go:build integration || soak

package clients

import "time"

const bankA, bankB = "bank_a", "bank_b"

var banks = [2]string{bankA, bankB}

// unregistered is a database with the tables of a bank. The coordinators do not know it.
const unregistered = "unregistered"

// program is a request to a driver. The package comment has the meaning of its parts.
type program struct {
	Library      string            `json:"library"`
	Coordinators []string          `json:"coordinators"`
	PatienceMS   int64             `json:"patience_ms"`
	ConnectMS    int64             `json:"connect_timeout_ms"`
	Databases    map[string]string `json:"databases"`
	Steps        []step            `json:"steps"`
	// GlobalIsolation is the default of the client.
	GlobalIsolation string `json:"global_isolation,omitempty"`
	PlainCommit     bool   `json:"plain_commit,omitempty"`
	Pooler          bool   `json:"pooler,omitempty"`
	TLS             string `json:"tls,omitempty"`
	Token           string `json:"token,omitempty"`
	TokenFile       string `json:"token_file,omitempty"`
	Registered      bool   `json:"registered,omitempty"`
	TestMode        bool   `json:"test_mode,omitempty"`
	// Control runs a program of helpers without gavel.
	Control bool `json:"control,omitempty"`
	// GRPC has the addresses of the coordinators, for the driver of Go.
	GRPC string `json:"grpc,omitempty"`
	// CommitHook is a URL to which the driver of Go posts each commitCall.
	CommitHook string `json:"commit_hook,omitempty"`
}

type step struct {
	Do        string            `json:"do"`
	Steps     []step            `json:"steps,omitempty"`
	Name      string            `json:"name,omitempty"`
	At        string            `json:"at,omitempty"`
	Account   string            `json:"account,omitempty"`
	Amount    int               `json:"amount,omitempty"`
	Text      string            `json:"text,omitempty"`
	URL       string            `json:"url,omitempty"`
	TimeoutMS int64             `json:"timeout_ms,omitempty"`
	Retries   int               `json:"retries,omitempty"`
	Isolation string            `json:"isolation,omitempty"`
	Variant   string            `json:"variant,omitempty"`
	TTLMS     int64             `json:"ttl_ms,omitempty"`
	WaitMS    int64             `json:"wait_ms,omitempty"`
	Topic     string            `json:"topic,omitempty"`
	Key       string            `json:"key,omitempty"`
	Payload   string            `json:"payload,omitempty"`
	Headers   map[string]string `json:"headers,omitempty"`
	Resources []string          `json:"resources,omitempty"`
	Floats    []string          `json:"floats,omitempty"`
	Group     bool              `json:"group,omitempty"`
	Status    int               `json:"status,omitempty"`

	GlobalIsolation string `json:"global_isolation,omitempty"`
}

// outcome is how a try step ended.
type outcome struct {
	Kind      kind   `json:"kind"`
	SQLState  string `json:"sqlstate"`
	Retryable bool   `json:"retryable"`
	Message   string `json:"message"`
	Native    string `json:"native"`
	WaitSQL   string `json:"wait_sql"`
}

type kind string

const (
	ok          kind = "ok"
	application kind = "application"
	refused     kind = "refused"
	aborted     kind = "aborted"
	inDoubt     kind = "in_doubt"
	heuristic   kind = "heuristic"
	committed   kind = "committed"
	lockHeld    kind = "lock_held"
	lockLost    kind = "lock_lost"
	other       kind = "other"
)

// rolledBack are the kinds which promise that nothing remains.
var rolledBack = []kind{application, refused, aborted, lockHeld, lockLost, other}

// longTimeout is longer than any test waits, so it ends no wait by accident.
const longTimeout = 10 * time.Minute

var fail = step{Do: "fail"}

func transaction(steps ...step) step {
	return step{Do: "transaction", Steps: steps}.within(longTimeout)
}

// single is a transaction that starts with the first bank alone.
func single(steps ...step) step { return transaction(steps...).over(bankA) }

func (s step) over(resources ...string) step {
	s.Resources = resources
	return s
}

func (s step) withRetries(retries int) step {
	s.Retries = retries
	return s
}

func (s step) withVariant(variant string) step {
	s.Variant = variant
	return s
}

func join(at string) step { return step{Do: "join", At: at} }

func execute(statements ...step) step { return step{Do: "execute", Steps: statements} }

func autocommit(at, text string) step { return step{Do: "autocommit", At: at, Text: text} }

func (s step) within(timeout time.Duration) step {
	s.TimeoutMS = timeout.Milliseconds()
	return s
}

func try(name string, steps ...step) step { return step{Do: "try", Name: name, Steps: steps} }

// ignore runs steps, and goes on after their error.
func ignore(steps ...step) step { return try("ignored", steps...) }

func add(at, account string, amount int) step {
	return step{Do: "add", At: at, Account: account, Amount: amount}
}

func sql(at, text string) step { return step{Do: "sql", At: at, Text: text} }

func local(at string, steps ...step) step { return step{Do: "local", At: at, Steps: steps} }

func nested(at string, steps ...step) step { return step{Do: "nested", At: at, Steps: steps} }

func spawn(steps ...step) step { return step{Do: "spawn", Steps: steps} }

func commit(at string) step { return step{Do: "commit", At: at} }

func rollback(at string) step { return step{Do: "rollback", At: at} }

func beforeCommit(at string, steps ...step) step {
	return step{Do: "before_commit", At: at, Steps: steps}
}

func afterCommit(at string, steps ...step) step {
	return step{Do: "after_commit", At: at, Steps: steps}
}

func locked(name string, ttl time.Duration, steps ...step) step {
	return step{Do: "locked", Name: name, TTLMS: ttl.Milliseconds(), Steps: steps}
}
