package coordinator

import (
	"context"
	"errors"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/resource"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/server/serve"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
)

// handleOpenFailure ends a coordinator whose log could not be opened. With --explain, a process
// that must not be started again first says why, to all that ask it, until ctx ends. It leaves the
// log and the databases alone, so an operator can repair them meanwhile.
func (p *process) handleOpenFailure(ctx context.Context, face serve.Config, err error) error {
	why := exit.Classify(err)
	if !p.settings.Explain || why.Code != exit.Refused {
		return errors.Join(err, p.listener.Close())
	}
	err = errors.Join(err, resource.CloseAll(p.resources))
	p.resources = nil
	p.frontend.openErr = why
	p.startServers(face)
	p.printBanner("cannot be used")
	p.log.Error("the coordinator cannot start, and only says why", "err", why.What, "data",
		why.Data, "fix", why.Do)
	serve.Notify(p.io.Getenv, p.log, serve.ServiceReady, "cannot start: "+why.What)
	var failed error
	select {
	case <-ctx.Done():
	case failed = <-p.srv.Failed():
	}
	return errors.Join(err, p.shutdown(failed))
}
