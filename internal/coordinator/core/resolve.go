package core

import (
	"github.com/gavel-tx/gavel/txn"
)

// describeActions fills in the statement and the effect of each action.
func (c *Core) describeActions(r *txn.Resolution) {
	kinds := map[string]string{}
	for _, known := range c.machine.State().Resources() {
		kinds[known.Name] = known.Kind
	}
	for i := range r.Actions {
		a := &r.Actions[i]
		if c.machine.State().IsDelegate(a.Name) {
			a.Effect = "none: gavel cannot change the delegate, which may have committed or not. " +
				"If its outcome is the other one, this order splits the transaction, and you " +
				"must repair the data"
			continue
		}
		a.Statement = finishStatement(kinds[a.Resource], a.Name, a.Commit)
		a.Effect = "the changes are lost, and the locks released"
		if a.Commit {
			a.Effect = "the changes become visible, and the locks are released"
		}
	}
}

// finishStatement returns the statement that ends a branch manually. For a resource without SQL, it
// returns only the verb and the branch name.
func finishStatement(kind string, n txn.Name, commit bool) string {
	verb := "ROLLBACK"
	if commit {
		verb = "COMMIT"
	}
	switch kind {
	case "postgres":
		return verb + " PREPARED '" + n.String() + "'"
	case "mysql":
		return "XA " + verb + " " + n.XID()
	}
	return verb + " " + n.String()
}
