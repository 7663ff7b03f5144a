package initialize

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	driver "github.com/go-sql-driver/mysql"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/checkup"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/resource"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/internal/base/dsn"
	"github.com/gavel-tx/gavel/internal/mysql/xabranch"
	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/internal/postgres/pglogin"
)

const (
	defaultOwnerRole = "gavel_owner"
	ownerRoleParam   = "gavel_owner_role"
	// maxPasswordTries is how often the password of an existing role is asked for.
	maxPasswordTries = 3
)

// source is where the coordinator's URL of a database comes from.
type source int

const (
	// fromAdmin: the administrator's URL, with the coordinator's role and a password file.
	fromAdmin source = iota
	// fromOwnURL: the URL that was given is that of the coordinator's role. A file stores it.
	fromOwnURL
	// fromSettings: the settings file has the resource already.
	fromSettings
)

// account is how the coordinator logs in at a database.
type account struct {
	source source
	// role has no host. ownerRole is empty at MariaDB and MySQL, and if the settings have none.
	role, ownerRole string
	// hasRole reports whether the role existed at the survey.
	hasRole bool
	// url is the coordinator's. It is zero if a sidecar connects in its place.
	url databaseURL
	// ref is the value in the settings file.
	ref string
	// passwordFile is empty if the URL needs none.
	passwordFile string
	// loginTask says what the operator must do before the role can log in, or is empty.
	loginTask string
}

func (a *account) hasSidecar() bool { return a.url.scheme == "" }

// chooseAccount calls no server.
func (s *setup) chooseAccount(d *database) error {
	d.role = s.role
	if slices.ContainsFunc(s.databases, func(d *database) bool {
		return d.admin.Kind == resource.KindMySQL
	}) {
		d.role, _, _ = strings.Cut(s.role, "@")
	}
	if d.admin.Kind == resource.KindPostgres {
		d.ownerRole = cmp.Or(d.admin.OwnerRole, defaultOwnerRole)
	}
	if ref, isKnown := s.set.Resource[d.name]; isKnown {
		return s.takeAccountOfSettings(d, ref)
	}
	u, err := s.completeURL(d.name, d.adminRef, d.admin)
	if err != nil {
		return err
	}
	if u.user == d.role {
		d.source, d.url = fromOwnURL, u.withParam(ownerRoleParam, d.ownerRole)
		return nil
	}
	d.url = u.forRole(d.role).withParam(ownerRoleParam, d.ownerRole)
	d.passwordFile = s.secretPath(d.url.passwordFileName())
	return nil
}

func (s *setup) takeAccountOfSettings(d *database, ref string) error {
	d.source, d.ref = fromSettings, ref
	target, err := resource.ResolveTarget(s.src, d.name, ref)
	switch {
	case err != nil || target.Kind == resource.KindGRPC:
		return err
	case target.Kind != d.admin.Kind || !isDatabase(target):
		return s.otherDatabaseError(d)
	}
	if d.url, err = s.completeURL(d.name, ref, target); err != nil {
		return err
	}
	if s.flags.Changed("role") && d.role != d.url.user {
		return exit.Usagef("Leave the flag out, or remove the resource's line from the file.",
			"--role differs from the role that %s has for resource %s", s.file, d.name)
	}
	d.role, d.ownerRole = d.url.user, target.OwnerRole
	d.passwordFile = d.url.params[dsn.PasswordFileParam]
	return nil
}

func (s *setup) otherDatabaseError(d *database) error {
	return exit.Usagef("Give the URL of that database, or another name to this one.",
		"resource %s is another database in %s", d.name, s.file)
}

// completeURL returns the URL of a target with what the driver takes from variables such as PGHOST,
// which the coordinator may not have.
func (s *setup) completeURL(name, ref string, t resource.Target) (databaseURL, error) {
	text, err := s.src.Lookup(ref)
	if err != nil || t.Kind == resource.KindMySQL {
		return splitURL(text), err
	}
	config, err := pglogin.Config(context.Background(), t.DSN, nil)
	if err != nil {
		return databaseURL{}, exit.Usagef("", "resource %s: %v", name, err)
	}
	u, err := splitURL(text).withInheritedParams()
	if err != nil {
		return u, exit.Usagef("", "resource %s: %v", name, err)
	}
	u.user = config.User
	if u.hosts == "" && u.params["host"] == "" {
		u.params["host"] = config.Host
	}
	hasPort := strings.ContainsAny(u.hosts, ":,") || u.params["port"] != ""
	if !hasPort && config.Port != 5432 {
		u.params["port"] = strconv.Itoa(int(config.Port))
	}
	if u.database == "" && u.params["dbname"] == "" {
		u.database = escape(cmp.Or(config.Database, config.User))
	}
	return u, nil
}

// planAccount sets d.ref, and adds the step that stores a secret. It never changes the password of
// an existing role: another coordinator may use it.
func (s *setup) planAccount(ctx context.Context, sec *section, d *database) error {
	switch d.source {
	case fromOwnURL:
		file := s.secretPath(d.name + ".url")
		d.ref = "file:" + file
		s.planSecret(sec, "the URL of role "+d.role, file, d.url.format())
		return nil
	case fromAdmin:
		d.passwordFile = cmp.Or(s.passwordFiles[d.accountKey()], d.passwordFile)
		s.passwordFiles[d.accountKey()] = d.passwordFile
		if d.hasRole && !exists(d.passwordFile) && s.tryPassword(ctx, d.url, "") == nil {
			d.passwordFile = ""
		}
		d.ref = d.url.withParam(dsn.PasswordFileParam, d.passwordFile).format()
	case fromSettings:
		if err := s.noteMissingTLS(sec, d); err != nil {
			return err
		}
	}
	switch {
	case d.hasSidecar():
	case d.passwordFile == "" || exists(d.passwordFile):
		if d.hasRole {
			return s.checkLogin(ctx, d)
		}
		if d.source == fromSettings {
			// A login that works although the role is missing has reached another server.
			defer func() { d.loginTask = "" }()
			return s.checkLogin(ctx, d)
		}
	case !s.isFirst("password", d.passwordFile):
	case !d.hasRole:
		s.planSecret(sec, "a new password for role "+d.role, d.passwordFile, newPassword())
	default:
		return s.planUnknownPassword(ctx, sec, d)
	}
	return nil
}

// passwordPrefix satisfies rules about classes of characters.
const passwordPrefix = "Gv1-"

// newPassword has 130 random bits.
func newPassword() string { return passwordPrefix + rand.Text() }

// planUnknownPassword asks for the password of an existing role, or leaves it to the operator.
func (s *setup) planUnknownPassword(ctx context.Context, sec *section, d *database) error {
	question := fmt.Sprintf("Role %s exists at %s. Its password (not shown; Enter to skip):",
		d.role, d.name)
	for try := 0; s.prompt != nil && try < maxPasswordTries; try++ {
		password, err := s.prompt.ask(ctx, question, true)
		if err != nil {
			return err
		}
		if password == "" {
			break
		}
		if err = s.tryPassword(ctx, d.url, password); err == nil {
			s.planSecret(sec, "the password of role "+d.role, d.passwordFile, password)
			return nil
		}
		fmt.Fprintln(s.io.Err, "The login fails:", describeServerError(err))
	}
	d.loginTask = s.describeUnknownPassword(d)
	if dir := s.secretPath(""); !exists(dir) && s.isFirst("directory", dir) {
		sec.add("create", "the directory "+dir, func(context.Context) error {
			return s.makeSecretsDir()
		})
	}
	return nil
}

func (s *setup) describeUnknownPassword(d *database) string {
	return fmt.Sprintf("Role %s exists at the server of %s, and its password stays as it is. "+
		"Write it into\n%s\nIf it is lost, set a new password first:\n%s", d.role,
		s.listNeighbors(d), d.passwordFile, checkup.PasswordFix(d.admin.Kind, d.role))
}

// tryPassword logs in with a password that no file has yet, or with none.
func (s *setup) tryPassword(ctx context.Context, u databaseURL, password string) error {
	u.password = cmp.Or(password, u.password)
	target, err := resource.Parse(u.withParam(dsn.PasswordFileParam, "").
		withParam("gavel_log", "").format())
	if err != nil {
		return err
	}
	_, err = s.locate(ctx, target)
	if lacksOnlyGrant(err) {
		return nil
	}
	return err
}

// lacksOnlyGrant reports whether a login was accepted, and then refused for want of a privilege
// that the plan grants.
func lacksOnlyGrant(err error) bool {
	const numDatabaseDenied = 1044
	return pgbranch.SQLState(err) == codeNoPrivilege || xabranch.Number(err) == numDatabaseDenied
}

// locate logs in.
func (s *setup) locate(ctx context.Context, t resource.Target) (location, error) {
	ctx, cancel := context.WithTimeout(ctx, s.timeout)
	defer cancel()
	if t.Kind == resource.KindMySQL {
		return s.locateMySQL(ctx, t)
	}
	return locatePostgres(ctx, t)
}

// checkLogin sets d.loginTask by a login with the coordinator's URL. It returns an error if that
// leads to another database than the administrator's.
func (s *setup) checkLogin(ctx context.Context, d *database) error {
	d.loginTask = ""
	if d.passwordFile != "" && !exists(d.passwordFile) {
		d.loginTask = s.describeUnknownPassword(d)
		return nil
	}
	target, err := resource.ResolveTarget(s.src, d.name, d.ref)
	if err != nil {
		return err
	}
	defer target.Password.Stop()
	found, err := s.locate(ctx, target)
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case err == nil && found != d.location:
		return s.otherDatabaseError(d)
	case err == nil, lacksOnlyGrant(err):
		return nil
	}
	d.loginTask = fmt.Sprintf("Role %s cannot log in at %s: %s\nAllow its login at the server "+
		"(LOGIN and pg_hba.conf, or the account's host and lock), or correct its password in\n%s"+
		"\nThis prints the statement for the cause:\n%s",
		d.role, d.name, describeServerError(err),
		cmp.Or(d.passwordFile, "the resource's URL, which "+s.file+" names"),
		s.formatCommand("doctor"))
	return nil
}

// describeServerError is the server's own message, if it has sent one.
func describeServerError(err error) string {
	if refusal, ok := errors.AsType[*pgconn.PgError](err); ok {
		return refusal.Message
	}
	if refusal, ok := errors.AsType[*driver.MySQLError](err); ok {
		return refusal.Message
	}
	return cmp.Or(errors.Unwrap(err), err).Error()
}

// readPassword returns the password that the coordinator will send, or "".
func (s *setup) readPassword(ctx context.Context, name, ref string) (string, error) {
	t, err := resource.ResolveTarget(s.src, name, ref)
	if err != nil {
		return "", err
	}
	defer t.Password.Stop()
	if password, err := t.Password.Get(ctx); err != nil || password != "" {
		return password, err
	}
	if t.Kind == resource.KindMySQL {
		config, _ := driver.ParseDSN(t.DSN) // ResolveTarget has checked it.
		return config.Passwd, nil
	}
	u := splitURL(t.DSN)
	return cmp.Or(u.params["password"], u.password), nil
}

// checkCanCreateRole refuses to create a role whose password this command cannot know.
func (s *setup) checkCanCreateRole(d *database) error {
	if d.hasRole || !d.hasSidecar() || s.sql || s.isRemoval {
		return nil
	}
	return exit.Usagef("Give --role with the role that the sidecar connects as.",
		"resource %s has a sidecar, and no role %s", d.name, d.role)
}
