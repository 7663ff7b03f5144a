// Package tidy tests the rules for this repository that golangci-lint cannot express. The other
// rules, with the layers, are in .golangci.yml.
package tidy
