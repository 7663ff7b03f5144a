package child

import (
	"context"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

// The roles that exist after [Init]. None of them is a superuser.
const (
	ApplicationRole = "app"
	OwnerRole       = "gavel_owner"
	coordinatorRole = "gavel"
)

// Init creates the databases, on the servers in turn, and sets them up with `gavel init`. The
// servers must be new. Each resource has the name of its database. Init returns the directory of
// the log, which is in dir.
func Init(
	ctx context.Context, binary, dir string, servers []*pghost.Server, databases []string,
) (log string, err error) {
	log = filepath.Join(dir, "init", "log")
	p := Process{Args: []string{"init", "--apply", "--application", ApplicationRole,
		"--role", coordinatorRole, "--config", filepath.Join(dir, "init", "coordinator.yaml"),
		"--data", log, "--grpc", freePort, "--http", freePort}}
	if err := setLogin(ctx, servers, "CREATE ROLE "+ApplicationRole); err != nil {
		return "", err
	}
	for i, name := range databases {
		srv := servers[i%len(servers)]
		if err := srv.CreateDatabase(ctx, name); err != nil {
			return "", err
		}
		p.AddResource("--resource", name, srv.TCPDSN(name))
	}
	cmd := exec.CommandContext(ctx, binary, p.Args...)
	// The user's variables may name a real installation, which init must not change.
	isSetting := func(variable string) bool { return strings.HasPrefix(variable, "GAVEL_") }
	cmd.Env = append(slices.DeleteFunc(os.Environ(), isSetting), p.Env...)
	out, err := cmd.CombinedOutput()
	if ctx.Err() != nil {
		return "", context.Cause(ctx)
	}
	if err != nil {
		return "", fmt.Errorf("gavel init: %w\n%s", err, out)
	}
	return log, setLogin(ctx, servers, "ALTER ROLE "+coordinatorRole)
}

// setLogin completes a CREATE ROLE or ALTER ROLE statement with the superuser's password, and runs
// it on each server. The URLs of all roles then differ only in the user.
func setLogin(ctx context.Context, servers []*pghost.Server, statement string) error {
	for _, srv := range servers {
		admin, err := url.Parse(srv.TCPDSN("postgres"))
		if err != nil {
			return err
		}
		password, _ := admin.User.Password()
		err = srv.Exec(ctx, "postgres", statement+" LOGIN PASSWORD '"+password+"'")
		if err != nil {
			return err
		}
	}
	return nil
}

// URLs lead to a database that [Init] has set up.
type URLs struct {
	// Application and Coordinator are for a driver, and log in with these roles.
	Application, Coordinator string
	// Resource is for the --resource flag of a coordinator.
	Resource string
}

// URLsFor takes a URL of [pghost.Server]. The host may have been replaced.
func URLsFor(superuser string) URLs {
	rest := strings.TrimPrefix(superuser, "postgres://postgres")
	coordinator := "postgres://" + coordinatorRole + rest
	return URLs{Application: "postgres://" + ApplicationRole + rest, Coordinator: coordinator,
		Resource: coordinator + "&gavel_owner_role=" + OwnerRole}
}
