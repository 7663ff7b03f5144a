package console

import (
	"net/http"
	"slices"
	"strings"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/server/serve"
	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/wire"
	"github.com/gavel-tx/gavel/txn"
)

// maxPreparedRows is how many prepared branches of each resource a page lists.
const maxPreparedRows = 50

// inDoubtPage is the body of the page with what is prepared.
type inDoubtPage struct {
	Resources []preparedList
	// Total counts the branches.
	Total int
}

// preparedList is what is prepared at a resource.
type preparedList struct {
	coordinator.Prepared

	Sessions sessionTable
	// Left is how many branches are not listed.
	Left int
}

func (c *Console) showInDoubt(r *http.Request) (view, error) {
	all, err := c.cfg.Prepared(r.Context(), maxPreparedRows)
	if err != nil {
		return view{}, wire.Status(err)
	}
	body := inDoubtPage{}
	for _, p := range all {
		p.Waiting.Resource = p.Resource
		body.Resources = append(body.Resources, preparedList{Prepared: p,
			Sessions: newSessionTable([]txn.Waiting{p.Waiting}), Left: p.Total - len(p.Branches)})
		body.Total += p.Total
	}
	return view{Title: "In doubt", Section: "In doubt", Template: "indoubt", Body: body}, nil
}

func (c *Console) showResources(r *http.Request) (view, error) {
	all, err := c.listResources(r)
	applyInDoubt(all, c.cfg.Health())
	return view{Title: "Resources", Section: "Resources", Template: "resources", Body: all}, err
}

func (c *Console) showCoordinators(r *http.Request) (view, error) {
	return view{Title: "Coordinators", Section: "Coordinators", Template: "coordinators",
		Body: c.cfg.Checks(r.Context())}, nil
}

// checkDescriptions say what it means that a check of /readyz has passed.
var checkDescriptions = map[string]string{
	"accepting":           "new requests are taken",
	"log":                 "decisions are written",
	"disk":                "there is room for new transactions",
	"etcd":                "etcd answers",
	"PostgreSQL":          "the log's database answers",
	"sync":                "the disk finishes what is written",
	"resources contacted": "each has been asked at least once",
}

// describeCheck returns the detail of a check. One that has passed may have none.
func describeCheck(c serve.Check) string {
	if c.Detail == "" && c.OK {
		return checkDescriptions[c.Name]
	}
	return c.Detail
}

// drainCommand is the command that drains a resource, whose name may look like a flag.
func drainCommand(name string) string {
	words := []string{"gavel", "resource", "drain", name}
	if strings.HasPrefix(name, "-") {
		words = slices.Insert(words, 3, "--")
	}
	return shellCommand(words...)
}
