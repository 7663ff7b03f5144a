package pglocal

import "slices"

// history has the assignments of one transaction to each name, the last one at the end.
type history map[string][]change

// change is what a rollback to a savepoint needs to undo an assignment.
type change struct {
	// previous is the value that the transaction had before.
	previous string
	// targets has the maps that the assignment has changed. replaced has the value of each.
	targets  []values
	replaced []string
}

// assign writes a value to the targets.
func (h *history) assign(name, previous, value string, targets []values) {
	c := change{previous: previous, targets: targets}
	for _, target := range targets {
		c.replaced = append(c.replaced, target[name])
		target[name] = value
	}
	if *h == nil {
		*h = history{}
	}
	(*h)[name] = append((*h)[name], c)
}

// undo reverts the assignments since the transaction last had a value that a rollback has restored.
func (h *history) undo(name, value string) {
	changes := (*h)[name]
	if !slices.ContainsFunc(changes, func(c change) bool { return c.previous == value }) {
		return
	}
	for at, c := range slices.Backward(changes) {
		for i, target := range c.targets {
			target[name] = c.replaced[i]
		}
		if c.previous == value {
			(*h)[name] = changes[:at]
			return
		}
	}
}
