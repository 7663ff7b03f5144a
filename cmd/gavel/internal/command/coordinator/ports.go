package coordinator

import (
	"cmp"
	"context"
	"net/http"
	"path/filepath"
	"slices"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/reach"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/settings"
)

// announceOverGRPC lets a command that knows the gRPC address find the HTTP address.
func (p *process) announceOverGRPC(ctx context.Context, method string) error {
	if method != grpc_health_v1.Health_Check_FullMethodName {
		return nil
	}
	return grpc.SetHeader(ctx,
		metadata.Pairs(reach.PortsHeader, reach.FormatPorts(p.listener.Addrs())))
}

// announceOverHTTP lets a command that knows the HTTP address find the gRPC address.
func (p *process) announceOverHTTP(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == reach.PortsPath && p.settings.GRPC != "" {
			w.Header().Set(reach.PortsHeader, reach.FormatPorts(p.listener.Addrs()))
		}
		next.ServeHTTP(w, r)
	})
}

// listKnownDatabases returns the resources whose URLs a completed command finds.
func (p *process) listKnownDatabases() (names []string) {
	areAllInFile := slices.Contains(p.databaseFlags, "--config") && !p.origin.hasResourceFlag
	for name, ref := range p.settings.Resource {
		if areAllInFile || slices.Contains(p.databaseFlags, name+"="+ref) {
			names = append(names, name)
		}
	}
	return names
}

// completeCommand makes a command that the console shows reach this coordinator.
func (p *process) completeCommand(line string) string {
	if p.replica != nil {
		return p.io.Suggest.InCommand(line)
	}
	flags := map[string][]string{}
	for i := 0; i+1 < len(p.databaseFlags); i += 2 {
		name := strings.TrimPrefix(p.databaseFlags[i], "--")
		flags[name] = append(flags[name], p.databaseFlags[i+1])
	}
	if addr := p.dialAddr(); addr != settings.Defaults().GRPC {
		flags["coordinator"] = []string{addr}
	}
	if p.settings.Insecure && p.settings.TLS().IsZero() {
		flags["insecure"] = []string{"true"}
	}
	return p.io.Suggest.WithFlags(flags).InCommand(line)
}

// dialAddr returns the gRPC address at which commands reach this coordinator.
func (p *process) dialAddr() string {
	listening, _ := p.listener.Addrs()
	return cmp.Or(p.settings.Advertise, reach.DialAddr(listening))
}

// bindSuggestions makes the commands in the server log and in errors reach this coordinator, from
// any directory.
func (p *process) bindSuggestions() {
	if path, err := filepath.Abs(p.origin.file); p.origin.file != "" && err == nil {
		p.io.Suggest.SetFlag("config", path)
	}
	isInFile := p.origin.file != "" && !p.origin.hasGRPCFlag
	if addr := p.dialAddr(); !isInFile && addr != settings.Defaults().GRPC {
		p.io.Suggest.SetFlag("coordinator", addr)
	}
}
