package coordinator

import (
	"context"
	"errors"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/checkup"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/resource"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/settings"
	files "github.com/gavel-tx/gavel/cmd/gavel/internal/server/access"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/server/serve"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/internal/coordinator/server/access"
	"github.com/gavel-tx/gavel/internal/logstore"
)

// runCheck looks at everything that a start would need, and changes nothing.
func runCheck(
	ctx context.Context, io ui.IO, set settings.Coordinator, format ui.Format,
) (err error) {
	log, err := set.NewLogger(io)
	if err != nil {
		return err
	}
	face := serve.Config{GRPC: set.GRPC, HTTP: set.HTTP, TLS: set.TLS(), Insecure: set.Insecure}
	if err := face.Validate(); err != nil {
		return err
	}
	if set.Access != "" {
		policy, _, err := files.Load(set.Access, nil)
		if err == nil {
			_, err = access.New(policy)
		}
		if err != nil {
			return err
		}
	}
	opened, err := openResources(ctx, io, set, log, nil)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, resource.CloseAll(opened)) }()
	findings := checkup.CheckLog(ctx, io, set.Data)
	if logstore.IsShared(set.Data) {
		if err := checkShareable(opened); err != nil {
			e := exit.Classify(err)
			findings = append(findings, checkup.Fail("log", e.Do, "%s", e.What))
		}
	}
	findings = append(findings, checkup.CheckWitnesses(ctx, io, set, opened, true, findings)...)
	findings = append(findings, checkup.CheckCertificates(io.Now(), set.TLS())...)
	findings = append(findings, checkup.CheckResources(ctx, set.CallTimeout, opened)...)
	findings = append(findings, checkup.CheckLogNeighbors(findings)...)
	if err := checkup.Print(io, format, findings); err != nil {
		return err
	}
	if checkup.ExitCode(findings) != exit.OK {
		return exit.Silent(exit.Failure)
	}
	return nil
}
