// Package guards tests, on real servers and files, that a coordinator refuses new work when a
// condition that it checked at its start no longer holds.
package guards
