//go:build integration || soak

package dev

import (
	"context"
	"testing"
	"testing/synctest"
)

// TestNodesDieWhileKeysArePressed: who presses a key does not wait for the end of a process, or the
// next key would be lost. The process comes back.
func TestNodesDieWhileKeysArePressed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		dying, started := make(chan struct{}), make(chan struct{})
		k := &supervisor{toggles: make(chan toggleRequest), kill: func() { <-dying },
			start:  func(context.Context) error { close(started); return nil },
			ended:  func() <-chan struct{} { return nil },
			onExit: func(string, string) {}, printLine: func(string, string, ...any) {}}
		k.up.Store(true)
		ended := make(chan struct{})
		go func() { defer close(ended); k.run(ctx) }()
		synctest.Wait()
		done := k.toggle("")
		<-k.toggle("") // It is being obeyed already.
		close(dying)
		<-done
		<-started
		cancel()
		<-ended
	})
}
