// Package outbox forwards to [github.com/gavel-tx/gavel/outbox].
//
// Deprecated: Import github.com/gavel-tx/gavel/outbox, which has the same API.
package outbox

import "github.com/gavel-tx/gavel/outbox"

// Config is [outbox.Config].
type Config = outbox.Config

// Relay is [outbox.Relay].
type Relay = outbox.Relay

// Start calls [outbox.Start].
func Start(cfg Config) (*Relay, error) { return outbox.Start(cfg) }
