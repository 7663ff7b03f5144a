package input

import (
	"fmt"

	"github.com/goccy/go-yaml/ast"
	"github.com/goccy/go-yaml/token"
)

const (
	// The parser stores the path of keys in each node. So without these two limits, its memory
	// grows with the square of a file's size.
	maxDepth     = 64
	maxKeyLength = 1024

	// maxAliasBytes limits the data that all aliases of a file repeat. Each key and value counts
	// with its length and nodeOverhead.
	maxAliasBytes = 64 << 20
	nodeOverhead  = 32
)

// checkNesting applies maxDepth and maxKeyLength before the parser runs.
func checkNesting(tokens token.Tokens) error {
	var (
		brackets int
		// indents has the column of each open block, in ascending order.
		indents []int
	)
	openBlock := func(t *token.Token) {
		if brackets > 0 {
			return
		}
		for len(indents) > 0 && indents[len(indents)-1] >= t.Position.Column {
			indents = indents[:len(indents)-1]
		}
		indents = append(indents, t.Position.Column)
	}
	for _, t := range tokens {
		switch {
		case t.Type == token.SequenceStartType || t.Type == token.MappingStartType:
			brackets++
		case t.Type == token.SequenceEndType || t.Type == token.MappingEndType:
			brackets = max(brackets-1, 0)
		case t.Type == token.SequenceEntryType || t.Type == token.MappingKeyType:
			openBlock(t)
		case t.NextType() == token.MappingValueType:
			if len(t.Value) > maxKeyLength {
				return &LineError{t.Position.Line,
					fmt.Sprintf("a key must be at most %d bytes", maxKeyLength)}
			}
			openBlock(t)
		}
		if brackets+len(indents) > maxDepth {
			return &LineError{t.Position.Line,
				fmt.Sprintf("lists and mappings must be nested at most %d deep", maxDepth)}
		}
	}
	return nil
}

// checkAliases applies maxAliasBytes. Aliases within an anchor multiply: twelve short lines can
// stand for a trillion values.
func checkAliases(body ast.Node) error {
	counter := aliasCounter{anchors: map[string]int{}}
	ast.Walk(&counter, body)
	return counter.err
}

// aliasCounter measures a document as if its aliases were expanded. All sizes are bytes.
type aliasCounter struct {
	anchors        map[string]int
	total, aliased int
	err            error
}

func (c *aliasCounter) Visit(node ast.Node) ast.Visitor {
	if c.err != nil || node == nil {
		return nil
	}
	switch n := node.(type) {
	case *ast.AnchorNode:
		before := c.total
		ast.Walk(c, n.Value)
		c.anchors[n.Name.GetToken().Value] = c.total - before
		return nil
	case *ast.AliasNode:
		size := c.anchors[n.Value.GetToken().Value]
		c.total += size
		if c.aliased += size; c.aliased > maxAliasBytes {
			c.err = &LineError{n.GetToken().Position.Line,
				fmt.Sprintf("aliases must repeat at most %d MiB", maxAliasBytes>>20)}
		}
		return nil
	}
	c.total += nodeOverhead + len(node.GetToken().Value)
	return c
}
