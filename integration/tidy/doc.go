// Package tidy tests the rules for this repository that golangci-lint cannot express. The other
// rules, with the import graph, are in .golangci.yml.
package tidy
