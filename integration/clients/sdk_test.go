//go:build integration || soak

package clients

import (
	"cmp"
	"context"
	stdsql "database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/httptx"
	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/client/remote"
	"github.com/gavel-tx/gavel/client/sqltx"
	"github.com/gavel-tx/gavel/internal/testutil/testproc"
	"github.com/gavel-tx/gavel/txn"
)

// goDriverVariable makes the test binary a driver for the Go SDK, which tests can kill.
const goDriverVariable = "GAVEL_TEST_GO_DRIVER"

// goLibrary is the other side in the rows about services.
// At MySQL and MariaDB it uses sqltx.NewMySQL.
var goLibrary = &library{name: "pgx",
	has: []trait{ambient, callsServices, servesCalls, callsOverGRPC}}

// goLanguage is not registered, so it runs only the rows that ask for it.
var goLanguage = &language{name: "go", libraries: []*library{goLibrary}}

func goDriverCommand() []string { return []string{"env", goDriverVariable + "=1", os.Args[0]} }

func startGoDriver(t *testing.T) (*testproc.Process, error) {
	return startProcess(t, testproc.Command(nil, goDriverCommand()...), "listening")
}

func goDrivers(t *testing.T) *drivers {
	return &drivers{t: t, commands: map[string][]string{"": goDriverCommand()},
		running: map[string]*testproc.Process{}}
}

// TestGoContract runs the rows whose rules come from the Go SDK with that SDK.
func TestGoContract(t *testing.T) {
	t.Parallel()
	w, d := newWorld(t), goDrivers(t)
	for name := range strings.FieldsSeq(`context inner-transaction unjoined-work unknown-database
		caller caller-faults callee callee-faults callee-killed`) {
		t.Run(name, func(t *testing.T) {
			b, _ := findBehaviour(name)
			c := w.newTrial(goLibrary, d.get(t, goLibrary), &party{size: 1}, hang)
			if err := c.try(b); err != nil {
				t.Fatal(err)
			}
		})
	}
}

// runGoDriver serves programs until the process is killed.
func runGoDriver() error {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	fmt.Println("listening http://" + listener.Addr().String())
	var apps sync.Map
	return http.Serve(listener, http.HandlerFunc(func(out http.ResponseWriter, r *http.Request) {
		if err := runGoProgram(&apps, out, r); err != nil {
			http.Error(out, err.Error(), http.StatusInternalServerError)
		}
	}))
}

func runGoProgram(apps *sync.Map, out http.ResponseWriter, r *http.Request) error {
	if r.URL.Path == "/versions" {
		return json.NewEncoder(out).Encode(object{goLibrary.name: runtime.Version()})
	}
	var p program
	if err := json.NewDecoder(r.Body).Decode(&p); err != nil {
		return err
	}
	open, _ := apps.LoadOrStore(fmt.Sprint(p.GRPC, p.Databases),
		sync.OnceValues(func() (*goApp, error) { return newGoApp(p) }))
	app, err := open.(func() (*goApp, error))()
	if err != nil {
		return err
	}
	run := &goRun{goApp: app, outcomes: map[string]outcome{}}
	err = run.runSteps(context.WithValue(r.Context(), hookKey{}, p.CommitHook), p.Steps)
	if run.spawned.Wait(); err != nil {
		return err
	}
	return json.NewEncoder(out).Encode(run.outcomes)
}

// goApp is shared by the programs with the same settings.
type goApp struct {
	client *client.Client
	banks  map[string]*pgxtx.DB
	mysql  map[string]*sqltx.DB
	url    string
}

func newGoApp(p program) (*goApp, error) {
	conn, err := remote.Dial(p.GRPC)
	if err != nil {
		return nil, err
	}
	app := &goApp{client: client.New(goCoordinator{conn}), banks: map[string]*pgxtx.DB{},
		mysql: map[string]*sqltx.DB{}}
	for bank, address := range p.Databases {
		if rest, isMySQL := strings.CutPrefix(address, "mysql://"); isMySQL {
			// The driver takes each variable of the init_command as a parameter.
			source := strings.NewReplacer("@", "@tcp(", "/", ")/", "init_command=SET+", "",
				"%3D", "=", "%2C+", "&", "%2C", "&").Replace(rest)
			source, options, _ := strings.Cut(source, "?")
			pool, err := stdsql.Open("mysql", source+"?multiStatements=true&"+options)
			if err != nil {
				return nil, err
			}
			app.mysql[bank] = sqltx.NewMySQL(bank, pool,
				sqltx.AllowAutocommit())
			continue
		}
		if address += "?pool_max_conns=40"; p.Pooler {
			address += "&default_query_exec_mode=exec"
		}
		pool, err := pgxpool.New(context.Background(), address)
		if err != nil {
			return nil, err
		}
		app.banks[bank] = pgxtx.New(bank, pool, pgxtx.AllowAutocommit())
	}
	app.url = httptest.NewServer(httptx.Handler(app.client, app)).URL
	return app, nil
}

// grantElsewhere is the variant of a transaction whose grant names another server.
const grantElsewhere = "grant-elsewhere"

// variantKey is the context's key for the variant of a transaction.
type variantKey struct{}

// hookKey is the context's key for the CommitHook of a program.
type hookKey struct{}

// goCoordinator changes responses, as the front does for the other languages.
type goCoordinator struct{ *remote.Client }

func (c goCoordinator) Commit(ctx context.Context, r txn.CommitRequest) (txn.Result, error) {
	call := commitCall{IsGrant: r.Delegate != 0, HasCommitted: slices.ContainsFunc(r.Votes,
		func(v txn.BranchVote) bool { return v.Vote == txn.VoteCommitted })}
	if err := postCommitCall(ctx, call); err != nil {
		return txn.Result{}, err
	}
	result, err := c.Client.Commit(ctx, r)
	call.IsAfter = true
	if err := postCommitCall(ctx, call); err != nil {
		return txn.Result{}, err
	}
	if result.Grant != nil && ctx.Value(variantKey{}) == grantElsewhere {
		result.Grant.At.Identity.System++
	}
	return result, err
}

// postCommitCall returns an error if the test wants the call to be lost.
func postCommitCall(ctx context.Context, call commitCall) error {
	url, _ := ctx.Value(hookKey{}).(string)
	if url == "" {
		return nil
	}
	body, err := json.Marshal(call)
	if err == nil {
		err = postStep(context.Background(), step{URL: url, Payload: string(body)})
	}
	if err != nil {
		return fmt.Errorf("%w: %w", txn.ErrUnknown, err)
	}
	return nil
}

func (app *goApp) ServeHTTP(out http.ResponseWriter, r *http.Request) {
	run := &goRun{goApp: app, outcomes: map[string]outcome{}}
	var body step
	err := json.NewDecoder(r.Body).Decode(&body)
	if err == nil {
		err = run.runSteps(r.Context(), body.Steps)
	}
	if err != nil {
		http.Error(out, err.Error(), http.StatusInternalServerError)
		return
	}
	out.WriteHeader(cmp.Or(run.response.Status, http.StatusOK))
	_, _ = out.Write(make([]byte, run.response.Amount)) // The caller may have left.
}

// goRun is one program, or one request to the service.
type goRun struct {
	*goApp
	spawned  sync.WaitGroup
	response step

	mu       sync.Mutex
	outcomes map[string]outcome
}

var errApplication = errors.New("the application has failed")

func (r *goRun) runSteps(ctx context.Context, steps []step) error {
	for _, s := range steps {
		if err := r.runStep(ctx, s); err != nil {
			return err
		}
	}
	return nil
}

func (r *goRun) runStep(ctx context.Context, s step) (err error) {
	switch s.Do {
	case "transaction", "local":
		err = r.runTransaction(ctx, s)
	case "try":
		r.record(s.Name, describe(r.runSteps(ctx, s.Steps)))
	case "join":
		if db := r.mysql[s.At]; db != nil {
			_, err = db.ExecContext(ctx, "DO 1")
		} else {
			_, err = r.banks[s.At].Tx(ctx)
		}
	case "add":
		err = r.runStep(ctx, update(s.At, s.Account, s.Amount))
	case "commit":
		err = r.runStep(ctx, sql(s.At, "COMMIT"))
	case "sql", "unjoined":
		if db := r.mysql[s.At]; db != nil {
			_, err = db.ExecContext(ctx, s.Text)
		} else {
			_, err = r.banks[s.At].Exec(ctx, s.Text)
		}
	case "fail":
		err = errApplication
	case "spawn":
		r.spawned.Go(func() {
			r.record("spawn", describe(r.runSteps(context.WithoutCancel(ctx), s.Steps)))
		})
	case "call":
		err = postStep(context.Background(), s)
	case "request":
		err = postStep(ctx, s)
	case "serve":
		r.record("url", outcome{Kind: ok, Message: r.url})
	case "respond":
		r.response = s
	default:
		panic("unknown step " + s.Do) // An error could pass for a rollback.
	}
	return err
}

func (r *goRun) runTransaction(ctx context.Context, s step) error {
	options := []client.Option{client.Retry(s.Retries),
		client.Timeout(cmp.Or(time.Duration(s.TimeoutMS)*time.Millisecond, longTimeout))}
	if s.Isolation == "serializable" {
		options = append(options, client.Isolation(client.Serializable))
	}
	if s.Key != "" {
		options = append(options, client.IdempotencyKey(s.Key, nil))
	}
	if s.Variant == "separate" {
		ctx = client.Detach(ctx)
	}
	ctx = context.WithValue(ctx, variantKey{}, s.Variant)
	return r.client.InTx(ctx, func(ctx context.Context) error { return r.runSteps(ctx, s.Steps) },
		options...)
}

func (r *goRun) record(name string, o outcome) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.outcomes[name] = o
}

func postStep(ctx context.Context, s step) error {
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, s.URL, strings.NewReader(s.Payload))
	if err != nil {
		return err
	}
	r.Header.Set("Content-Type", "application/json")
	response, err := httptx.Transport(&http.Transport{DisableKeepAlives: true}).RoundTrip(r)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err == nil && response.StatusCode >= http.StatusBadRequest {
		err = fmt.Errorf("%s: %s", response.Status, body)
	}
	return err
}

// describe gives no kind to an unexpected error, so no row accepts it.
func describe(err error) outcome {
	if err == nil {
		return outcome{Kind: ok}
	}
	o := outcome{Message: err.Error()}
	rollback, isRollback := errors.AsType[*client.AbortedError](err)
	_, isHeuristic := errors.AsType[*client.HeuristicError](err)
	switch {
	case errors.Is(err, client.ErrInDoubt), isHeuristic && errors.Is(err, txn.ErrUnknown):
		o.Kind = inDoubt
	case isHeuristic:
		o.Kind = heuristic
	case errors.Is(err, errApplication):
		o.Kind = application
	case isRollback:
		o.Kind, o.SQLState, o.Retryable = aborted, rollback.SQLState, rollback.Retryable
	case errors.Is(err, client.ErrFinished):
		o.Kind = refused
	}
	return o
}
