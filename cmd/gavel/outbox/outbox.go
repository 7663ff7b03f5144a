// Package outbox forwards to [github.com/gavel-tx/gavel/outbox].
//
// Deprecated: Import github.com/gavel-tx/gavel/outbox, which has the same API.
package outbox

import "github.com/gavel-tx/gavel/outbox"

// Config has the fields of [outbox.Config].
type Config outbox.Config

// Relay wraps [outbox.Relay].
type Relay struct{ *outbox.Relay }

// Start calls [outbox.Start].
func Start(cfg Config) (*Relay, error) {
	r, err := outbox.Start(outbox.Config(cfg))
	if err != nil {
		return nil, err
	}
	return &Relay{r}, nil
}
