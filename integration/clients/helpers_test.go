//go:build integration || soak

package clients

import (
	"cmp"
	"context"
	"fmt"
	"hash/crc32"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/internal/testutil/testproc"
)

// TestSampledHelpers runs generated programs of helpers with and without gavel. The result with
// gavel must be the control's result for one serial order of the concurrent helpers. Each library
// runs every fourth program, and the next library starts with the next program.
func TestSampledHelpers(t *testing.T) {
	t.Parallel()
	testHelpers(t, 1, 4)
}

func testHelpers(t *testing.T, rounds, stride int) {
	drivers := &helperDrivers{t: t, tree: root, running: map[string]*testproc.Process{}}
	for _, product := range []string{"postgres", "mariadb"} {
		t.Run(product, func(t *testing.T) {
			w, offset := newHelperWorld(t, product), 0
			w.forEachLibrary(t, drivers, func(t *testing.T, r *helperRunner) {
				offset++
				r.expectControlResults(t, rounds,
					func(i int) bool { return (i+offset)%stride == 0 })
			})
		})
	}
}

// expectControlResults runs each action alone, where gavel may refuse only a failure, and then
// among random actions.
func (r *helperRunner) expectControlResults(t *testing.T, rounds int, isChosen func(int) bool) {
	g := r.newGenerator("")
	programs := g.generatePlain()
	for range rounds {
		programs = append(programs, g.generateRound()...)
	}
	total, refusals := 0, 0
	for i, p := range programs {
		if !isChosen(i) {
			continue
		}
		total++
		if isRefused, fault := r.check(t, p); fault != "" {
			t.Errorf("GAVEL_SEED=%d, program %d: %s\n%s", testmain.Seed(), i, fault,
				formatSteps(p.steps, ""))
		} else if isRefused {
			refusals++
		}
	}
	t.Logf("gavel refused %d of %d programs", refusals, total)
}

// helperWorld has bank_a as a delegate and bank_b at PostgreSQL, or bank_b at MariaDB.
type helperWorld struct {
	*world
	places map[string]place
}

func newHelperWorld(t *testing.T, product string) helperWorld {
	w := helperWorld{places: map[string]place{bankA: atDelegate, bankB: atPrepared}}
	if product == "postgres" {
		w.world = newDelegateWorld(t, bankA)
	} else {
		w = helperWorld{newMixedWorld(t, "postgres-"+product), map[string]place{bankB: atMySQL}}
	}
	for _, bank := range banks {
		for _, table := range helperTables {
			rig.Must(t, w.Database(bank).Exec(t.Context(),
				"CREATE TABLE "+table+" (id varchar(40) PRIMARY KEY, bal bigint NOT NULL)"))
		}
		if w.mysql[bank] == nil {
			rig.Must(t, w.Database(bank).Exec(t.Context(), helperSchema))
		}
	}
	return w
}

func (w helperWorld) forEachLibrary(
	t *testing.T, drivers *helperDrivers, test func(*testing.T, *helperRunner),
) {
	for _, language := range helperLanguages {
		for _, l := range language.libraries {
			if len(w.mysql) > 0 && !l.can(hasMySQL) || drivers.tree != root && l.can(isUnreleased) {
				continue
			}
			t.Run(language.name+"/"+l.name, func(t *testing.T) {
				test(t, &helperRunner{w, l, drivers.get(t, language, l.name)})
			})
		}
	}
}

// helperRunner runs the programs of one library.
type helperRunner struct {
	helperWorld
	library helperLibrary
	driver  *testproc.Process
}

func (r *helperRunner) newGenerator(only topic) *generator {
	stream := uint64(crc32.ChecksumIEEE([]byte(r.library.name)))
	return &generator{rand: rand.New(rand.NewPCG(testmain.Seed(), stream)), library: r.library,
		places: r.places, topic: only}
}

// helperResult is what a program has returned, and what it has committed.
type helperResult struct {
	block outcome
	// values has the program's outcomes, and the rows whose balance has changed.
	values  map[string]string
	changes int
}

// check returns the description of a fault, or "".
func (r *helperRunner) check(t *testing.T, p helperProgram) (isRefused bool, fault string) {
	got := r.run(t, p.steps, false)
	if got.block.Kind != ok {
		if got.changes > 0 {
			return true, fmt.Sprintf("the block failed with %q, and committed %v",
				got.block.Message, got.values)
		}
		if !p.mayBeRefused {
			return true, fmt.Sprintf("gavel refused an ordinary program: %+v", got.block)
		}
		t.Logf("refused %s: %s", p.focus, got.block.Message)
		return true, ""
	}
	var closest []string
	for _, steps := range listSerialOrders(p.steps) {
		want := r.run(t, steps, true)
		if want.block.Kind != ok {
			t.Fatalf("the control failed: %+v\n%s", want.block, formatSteps(steps, ""))
		}
		differences := listDifferences(got.values, want.values)
		if len(differences) == 0 {
			return false, ""
		}
		if closest == nil || len(differences) < len(closest) {
			closest = differences
		}
	}
	return false, "wrong result; against the closest serial order: " + strings.Join(closest, ", ")
}

func (r *helperRunner) run(t *testing.T, steps []step, isControl bool) helperResult {
	ctx, cancel := context.WithTimeout(t.Context(), 2*hang)
	defer cancel()
	id := newName()
	r.insertRows(t, id)
	request := program{Library: r.library.name, Control: isControl, GRPC: r.GRPC(),
		Coordinators: []string{r.Coordinators[0].URL(), r.Coordinators[1].URL()},
		Databases:    r.locateBanks(r.direct),
		Steps:        []step{try("block", transaction(fillRunID(steps, id)...).within(hang))}}
	for bank, m := range r.mysql {
		request.Databases[bank] = "mysql://app@" + m.Addr() + "/" + bank
	}
	var outcomes map[string]outcome
	if err := r.post(ctx, r.driver.URL()+"/run", request, &outcomes); err != nil {
		t.Fatalf("%v\n%s\n%s", err, r.driver.Tail(), formatSteps(steps, ""))
	}
	changes := r.readChanges(t, id)
	result := helperResult{block: outcomes["block"], values: changes, changes: len(changes)}
	for name, o := range outcomes {
		if o.Kind == application {
			o.Message = ""
		}
		if name != "block" && !strings.HasPrefix(name, hiddenPrefix) {
			result.values[name] = cmp.Or(o.Message, string(o.Kind))
		}
	}
	return result
}

func (r *helperRunner) insertRows(t *testing.T, id string) {
	var rows, statements []string
	for depth := range maxDepth + 1 {
		rows = append(rows, fmt.Sprintf("('%s-%d', %d)", id, depth, start))
	}
	for _, table := range helperTables {
		statements = append(statements, "INSERT INTO "+table+" VALUES "+strings.Join(rows, ", "))
	}
	for _, bank := range banks {
		rig.Must(t, r.Database(bank).Exec(t.Context(), statements...))
	}
}

// readChanges returns the changed balances of a run, and deletes its rows. The deletion waits
// until the transaction has ended.
func (r *helperRunner) readChanges(t *testing.T, id string) map[string]string {
	ctx, cancel := context.WithTimeout(t.Context(), hang)
	defer cancel()
	changes := map[string]string{}
	for _, bank := range banks {
		for _, table := range helperTables {
			query := "DELETE FROM " + table + " WHERE id LIKE '" + id + "-%' RETURNING id, bal"
			var rows interface {
				Next() bool
				Scan(...any) error
				Err() error
			}
			var err error
			if m := r.mysql[bank]; m != nil {
				rows, err = m.AdminSQL.QueryContext(ctx, query)
			} else {
				rows, err = r.admin[bank].Query(ctx, query)
			}
			rig.Must(t, err)
			for rows.Next() {
				var row string
				var balance int
				if rig.Must(t, rows.Scan(&row, &balance)); balance != start {
					changes[bank+"."+table+strings.TrimPrefix(row, id)] = fmt.Sprint(balance)
				}
			}
			rig.Must(t, rows.Err())
		}
	}
	return changes
}

func fillRunID(steps []step, id string) (filled []step) {
	for _, s := range steps {
		s.Text, s.Steps = strings.ReplaceAll(s.Text, runID, id), fillRunID(s.Steps, id)
		filled = append(filled, s)
	}
	return filled
}

// listSerialOrders returns a program without concurrency for each order of the outermost helpers.
func listSerialOrders(steps []step) (orders [][]step) {
	i := slices.IndexFunc(steps, func(s step) bool { return s.Do == "parallel" })
	if i < 0 {
		return [][]step{serialize(steps)}
	}
	for _, order := range permute(steps[i].Steps) {
		orders = append(orders, serialize(slices.Concat(steps[:i], order, steps[i+1:])))
	}
	return orders
}

func permute(steps []step) (orders [][]step) {
	if len(steps) == 0 {
		return [][]step{nil}
	}
	for i, first := range steps {
		for _, rest := range permute(slices.Concat(steps[:i], steps[i+1:])) {
			orders = append(orders, append([]step{first}, rest...))
		}
	}
	return orders
}

func serialize(steps []step) (serial []step) {
	for _, s := range steps {
		switch s.Steps = serialize(s.Steps); s.Do {
		case "pause":
		case "parallel":
			serial = append(serial, s.Steps...)
		default:
			serial = append(serial, s)
		}
	}
	return serial
}

func listDifferences(got, want map[string]string) (differences []string) {
	names := maps.Clone(got)
	maps.Copy(names, want)
	for _, name := range slices.Sorted(maps.Keys(names)) {
		if got[name] != want[name] {
			differences = append(differences,
				fmt.Sprintf("%s is %q, want %q", name, got[name], want[name]))
		}
	}
	return differences
}

func formatSteps(steps []step, indent string) string {
	var b strings.Builder
	for _, s := range steps {
		words := strings.Fields(strings.Join([]string{s.Do, s.At, s.Key, s.Name, s.Text}, " "))
		fmt.Fprintf(&b, "%s%.150s\n%s", indent, strings.Join(words, " "),
			formatSteps(s.Steps, indent+"  "))
	}
	return b.String()
}
