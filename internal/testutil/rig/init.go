package rig

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

func (r *Rig) passwordFile() string { return filepath.Join(r.Dir, "password") }

// Command returns a command of the installation's binary.
func (r *Rig) Command(ctx context.Context, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, r.Gavel, args...)
	cmd.Env = filterEnvironment()
	return cmd
}

// filterEnvironment drops the user's settings, which may name a real installation.
func filterEnvironment() []string {
	return slices.DeleteFunc(os.Environ(), func(v string) bool {
		return strings.HasPrefix(v, "GAVEL_") && !strings.HasPrefix(v, "GAVEL_MUTANT=")
	})
}

// runInit connects over Unix sockets. They need no password, so init accepts the roles that an
// earlier installation has created.
func (r *Rig) runInit(ctx context.Context) error {
	log, err := r.prepareLog(ctx)
	if err == nil && r.config.SeparateLog {
		err = r.createSeparateLog(ctx)
	}
	if err != nil {
		return fmt.Errorf("prepare the log: %w", err)
	}
	r.SettingsFile = filepath.Join(r.Dir, "init", "coordinator.yaml")
	if r.templateSettings != nil {
		return r.copySettings()
	}
	cmd := r.Command(ctx, "init", "--apply", "--config", r.SettingsFile, "--data", log,
		"--application", AppRole, "--grpc", formatAddr(0), "--http", formatAddr(0),
		"--timeout", testmain.Timeout.String())
	for _, d := range r.Databases {
		cmd.Args = append(cmd.Args, "--resource", d.Name+"="+d.AdminURL())
	}
	cmd.Args = append(cmd.Args, r.config.InitFlags...)
	// The test must detect a mutant, not the trial commit. Mutants of gavel's schema need init.
	if !strings.HasPrefix(os.Getenv("GAVEL_MUTANT"), "SCHEMA_") {
		cmd.Env = append(cmd.Env, "GAVEL_MUTANT=")
	}
	fresh, unlock := r.lockFreshServers()
	defer unlock()
	out, err := cmd.CombinedOutput()
	if r.InitOutput = string(out); err != nil {
		return fmt.Errorf("gavel init: %w\n%s", err, out)
	}
	for _, d := range fresh {
		if err := d.setPasswords(ctx); err != nil {
			return err
		}
	}
	return nil
}

// roleSet identifies the roles that init creates for a database.
type roleSet struct {
	server any
	isLog  bool
}

func (d *Database) roleSet() roleSet {
	if d.MariaDB != nil {
		return roleSet{server: d.MariaDB}
	}
	return roleSet{d.Server(), d == d.rig.LogDatabase}
}

// lockFreshServers returns the databases whose servers may lack gavel's roles. If other
// installations can use such a server, they wait until unlock is called.
func (r *Rig) lockFreshServers() (fresh []*Database, unlock func()) {
	unlock = func() {}
	lock := sync.OnceFunc(func() { r.servers.roles.Lock(); unlock = r.servers.roles.Unlock })
	for _, d := range append([]*Database{r.LogDatabase}, r.Databases...) {
		if d == nil {
			continue
		}
		if !d.hasRoles() && !d.config.isPrivate() {
			lock()
		}
		if !d.hasRoles() {
			fresh = append(fresh, d)
		}
	}
	return fresh, unlock
}

func (d *Database) hasRoles() bool {
	_, has := d.rig.servers.roleSets.Load(d.roleSet())
	return has
}

// setPasswords replaces init's random passwords, which other installations could not know.
func (d *Database) setPasswords(ctx context.Context) (err error) {
	const clause = " PASSWORD '" + Password + "'"
	switch {
	case d.MariaDB != nil:
		err = d.Exec(ctx, "ALTER USER "+CoordinatorRole+" IDENTIFIED BY ''")
		if err == nil {
			err = d.rig.dropMariaDBPasswords()
		}
	case d == d.rig.LogDatabase:
		err = d.Exec(ctx, "ALTER ROLE "+LogRole+clause)
	default:
		err = d.Exec(ctx, "ALTER ROLE "+CoordinatorRole+clause, "ALTER ROLE "+AppRole+clause)
	}
	if err == nil {
		d.rig.servers.roleSets.Store(d.roleSet(), true)
	}
	return err
}

var mariaDBPassword = regexp.MustCompile(`(mysql://[^?]*\?)gavel_password_file=[^&]*&`)

// dropMariaDBPasswords keeps SettingsFile valid. MariaDB checks passwords on its socket too.
func (r *Rig) dropMariaDBPasswords() error {
	text, err := os.ReadFile(r.SettingsFile)
	if err != nil {
		return err
	}
	return os.WriteFile(r.SettingsFile, mariaDBPassword.ReplaceAll(text, []byte("$1")), 0o600)
}

// prepareLog sets r.Log, and returns the location for init.
func (r *Rig) prepareLog(ctx context.Context) (location string, err error) {
	switch r.config.Log {
	case LogInPostgres:
		r.LogDatabase = r.newDatabase(r.config.LogDatabase, "log")
		if err := r.LogDatabase.openPostgres(ctx, logServerIndex); err != nil {
			return "", err
		}
		r.Log = r.LogDatabase.FlagURL(LogRole)
		return r.LogDatabase.AdminURL(), nil
	case LogInEtcd:
		err = r.prepareEtcd(ctx)
	case LogInDirectory:
		if r.Log = filepath.Join(r.Dir, "log"); !r.config.FullSegments && !r.config.SeparateLog {
			err = testdb.InitLog(r.Log)
		}
	}
	return r.Log, err
}

func (r *Rig) createSeparateLog(ctx context.Context) error {
	if d := r.LogDatabase; d != nil {
		if err := d.Exec(ctx, "ALTER DATABASE "+d.Database+" OWNER TO "+LogRole); err != nil {
			return err
		}
	}
	if out, err := r.Command(ctx, "log", "init", r.Log).CombinedOutput(); err != nil {
		return fmt.Errorf("gavel log init: %w\n%s", err, out)
	}
	return nil
}

func (r *Rig) prepareEtcd(ctx context.Context) (err error) {
	if r.Etcd = r.config.Etcd; r.config.PrivateEtcd != nil {
		r.Etcd, err = r.startEtcd(ctx, *r.config.PrivateEtcd)
	} else if r.Etcd == nil {
		r.Etcd, err = r.servers.etcd()
	}
	if err != nil {
		return err
	}
	for _, m := range r.Etcd.Members {
		r.addPart(EtcdMember{m}, m.Address)
	}
	r.LogName = newUniqueName()
	if r.Log = r.Etcd.URL(r.LogName); !loopbackAddr.MatchString(r.Log) {
		r.Log += "?insecure=true"
	}
	return nil
}
