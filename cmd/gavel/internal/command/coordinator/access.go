package coordinator

import (
	"bytes"
	"context"
	"sync"
	"time"

	"google.golang.org/grpc"

	files "github.com/gavel-tx/gavel/cmd/gavel/internal/server/access"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/server/issuer"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/server/serve"
	"github.com/gavel-tx/gavel/internal/base/pause"
	"github.com/gavel-tx/gavel/internal/base/userfile"
	"github.com/gavel-tx/gavel/internal/coordinator/server/access"
	"github.com/gavel-tx/gavel/proto/wire/transport"
)

// installAccessGuard puts the guard of --access before both addresses.
func (p *process) installAccessGuard(face *serve.Config) error {
	var policy access.Policy
	if p.settings.Access != "" {
		// A change while it is read is noticed by the first look at it.
		var err error
		p.initialAccessFile, _ = userfile.Read(p.settings.Access, files.MaxFileSize)
		var known *issuer.Set
		if policy, known, err = files.Load(p.settings.Access, nil); err != nil {
			return err
		}
		p.issuers.Store(known)
	}
	guard, err := access.New(policy)
	if err != nil {
		return err
	}
	p.guard = guard
	face.Unary, face.Stream = p.interceptUnary, guard.Stream
	if guard.Separates() {
		face.Admit = files.GuardHTTP(guard)
		return nil
	}
	face.SignIn = files.TokenFileOf(face.TLS).SignIn
	if !transport.Loopback(face.GRPC) || !transport.Loopback(face.HTTP) {
		p.log.Warn("all clients that reach this coordinator count as one, and may decide each "+
			"other's transactions", "fix", "say who may do what in a file, and name it by --access")
	}
	return nil
}

// verifyToken checks the token with which a browser signs in.
func (p *process) verifyToken(ctx context.Context, token string) error {
	if p.guard.Separates() || p.settings.TLS().CA == "" {
		return p.guard.Proves(ctx, token)
	}
	return files.TokenFileOf(p.settings.TLS()).Proves(ctx, token)
}

// chainWithRecovery runs the guard within the recovery from panics.
func (p *process) chainWithRecovery(
	recovery grpc.UnaryServerInterceptor,
) grpc.UnaryServerInterceptor {
	return func(ctx context.Context, request any, info *grpc.UnaryServerInfo,
		next grpc.UnaryHandler,
	) (any, error) {
		return recovery(ctx, request, info, func(ctx context.Context, request any) (any, error) {
			return p.interceptUnary(ctx, request, info, next)
		})
	}
}

// accessPollInterval is the time between two looks at the file of --access.
const accessPollInterval = 2 * time.Second

// watchAccessFile takes changes of the file of --access until ctx ends, or the function that it
// returns is called.
func (p *process) watchAccessFile(ctx context.Context) (stop func()) {
	if p.settings.Access == "" {
		return func() {}
	}
	ctx, cancel := context.WithCancel(ctx)
	var ended sync.WaitGroup
	ended.Go(func() { p.pollAccessFile(ctx) })
	ended.Go(func() { p.refreshIssuerKeys(ctx) })
	return func() {
		cancel()
		ended.Wait()
	}
}

// pollAccessFile looks at the file again and again. One with faults, or that cannot be read, is not
// taken.
func (p *process) pollAccessFile(ctx context.Context) {
	last := p.initialAccessFile
	for pause.For(ctx, accessPollInterval) {
		current, _ := userfile.Read(p.settings.Access, files.MaxFileSize)
		if bytes.Equal(current, last) {
			continue
		}
		last = current
		policy, known, err := files.Load(p.settings.Access, p.issuers.Load())
		if err == nil {
			err = p.guard.Replace(policy)
		}
		if err != nil {
			p.log.Error("the changed access file has faults; the last one stays in force",
				"err", err)
			continue
		}
		p.issuers.Store(known)
		p.log.Info("the access file has changed, and is in force", "principals", len(policy.Rules))
	}
}

// keyRefreshInterval is the time between two looks at whether keys of issuers are due.
const keyRefreshInterval = 15 * time.Second

// refreshIssuerKeys keeps the keys of the issuers of tokens up to date. An issuer that does not
// answer is logged once, until all answer.
func (p *process) refreshIssuerKeys(ctx context.Context) {
	failing := false
	for {
		err := p.issuers.Load().Refresh(ctx)
		switch {
		case ctx.Err() != nil:
			return
		case err != nil && !failing:
			p.log.Warn("cannot read the keys of an issuer of tokens; tokens with keys that are "+
				"known stay valid", "err", err, "fix", "check url, and tls-ca or service-account, "+
				"in the access file, and that the issuer runs")
		case err == nil && failing:
			p.log.Info("all issuers of tokens answer again")
		}
		failing = err != nil
		if !pause.For(ctx, keyRefreshInterval) {
			return
		}
	}
}
