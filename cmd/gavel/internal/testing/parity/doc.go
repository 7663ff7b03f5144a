// Package parity tests that the binary and the libraries follow the same rules.
package parity
