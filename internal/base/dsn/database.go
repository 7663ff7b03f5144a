package dsn

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/gavel-tx/gavel/internal/base/usertext"
	"github.com/gavel-tx/gavel/participant/login"
)

// These parameters are gavel's. The driver would send them to the server.
const (
	ownerParam    = "gavel_owner_role"
	readOnlyParam = "gavel_read_only"
	// MaxConnectionsParam limits the connections of a process to the database's server.
	MaxConnectionsParam = "gavel_max_connections"
)

// extensionPattern matches an address that a driver cannot read.
var extensionPattern = regexp.MustCompile(`^(env|file):[^@]*$|^(mysql|mariadb)://|` +
	`://.*[?&]password=(env|file):|` +
	`(^|[?&\s])gavel_(owner_role|read_only|log|max_connections|password_\w+)\s*=`)

// Database is the address of a database, split into the driver's part and gavel's part.
type Database struct {
	// DSN is for the driver. It may contain a password.
	DSN string
	// OwnerRole, ReadOnly and LogName are the values of gavel's parameters for PostgreSQL.
	OwnerRole string
	ReadOnly  bool
	LogName   string
	// MaxServerConns is the value of [MaxConnectionsParam], or zero.
	MaxServerConns int
	// Password is the source of the password. Stop it after the last connection.
	Password PasswordSource
	// reload parses the address again, or is nil. The pointer keeps the type comparable.
	reload *func() (Database, error)
}

// String returns the address without its secrets.
func (d Database) String() string { return Redact(d.DSN) }

// Parser reads the URL of one kind of database.
type Parser func(text string) (Database, error)

// ParsePostgres is the [Parser] for a PostgreSQL resource.
func ParsePostgres(text string) (d Database, err error) {
	u, err := parsePostgresURL(text)
	if err != nil {
		return d, err
	}
	q := u.Query()
	if d.ReadOnly, err = usertext.ParseBool(cmp.Or(q.Get(readOnlyParam), "false")); err != nil {
		return d, usertext.Errorf("", "%s must be one of true, false", readOnlyParam)
	}
	if d.MaxServerConns, err = CutMaxConnections(q); err != nil {
		return d, err
	}
	// The driver obeys the later of the two, and Encode sorts the parameters.
	if q.Get("ssl") == "true" && !strings.HasPrefix(q.Get("sslmode"), "verify-") &&
		slices.IndexFunc(u.Params, func(p Param) bool { return p.Key == "ssl" }) >
			slices.IndexFunc(u.Params, func(p Param) bool { return p.Key == "sslmode" }) {
		q.Del("sslmode")
	}
	d.OwnerRole = q.Get(ownerParam)
	q.Del(ownerParam)
	q.Del(readOnlyParam)
	d.Password, err = CutPasswordSource(u, q)
	d.DSN = u.Encode(q)
	return d, err
}

// CutMaxConnections removes [MaxConnectionsParam] from q, and returns its value or zero.
func CutMaxConnections(q url.Values) (int, error) {
	if !q.Has(MaxConnectionsParam) {
		return 0, nil
	}
	n, err := strconv.Atoi(q.Get(MaxConnectionsParam))
	if err != nil || n < 2 {
		return 0, usertext.Errorf("", "%s must be a number of at least 2", MaxConnectionsParam)
	}
	q.Del(MaxConnectionsParam)
	return n, nil
}

// HasPostgresScheme reports whether a text begins like a URL of PostgreSQL.
func HasPostgresScheme(text string) bool {
	scheme, _, ok := strings.Cut(text, "://")
	return ok && URL{Scheme: strings.ToLower(scheme)}.IsPostgres()
}

func parsePostgresURL(text string) (URL, error) {
	if !HasPostgresScheme(text) {
		return URL{}, usertext.Errorf("", "the address must be a postgres:// URL")
	}
	return Parse(text)
}

// Resolve returns the database of an address or a reference. If a file holds the address,
// [Database.Credentials] reads the file again.
func (s Source) Resolve(ref string, parse Parser) (Database, error) {
	text, err := s.Lookup(ref)
	if err != nil {
		return Database{}, err
	}
	d, err := parse(text)
	return s.FollowFile(d, ref, text, parse), err
}

// Credentials returns the function for the Config of a library, or nil if the credentials cannot
// change. The function reads the files of the address, and runs its command.
func (d Database) Credentials() login.Func {
	if d.reload == nil && d.Password == (PasswordSource{}) {
		return nil
	}
	return func(ctx context.Context) (c login.Credentials, err error) {
		if d.reload != nil {
			current, err := (*d.reload)()
			if err != nil {
				return c, err
			}
			c.DSN = current.DSN
		}
		c.Password, err = d.Password.Get(ctx)
		return c, err
	}
}

// ResolveConfig lets the Config of a library take the addresses that the binary takes. It replaces
// *text with the driver's part, and sets *credentials unless the program has set them. An address
// without a reference and without gavel's parameters stays unchanged.
//
// A password command is refused, because a program may have the address from its own users.
func ResolveConfig(text *string, credentials *login.Source, parse Parser) (Database, error) {
	if !extensionPattern.MatchString(*text) && !IsFile(*text) {
		return Database{}, nil
	}
	d, err := Source{Getenv: os.Getenv}.Resolve(usertext.TrimValue(*text), parse)
	if err != nil {
		return d, fmt.Errorf("DSN: %w", err)
	}
	if login.FuncOf(*credentials) == nil {
		if d.Password.command != nil {
			return d, fmt.Errorf("DSN: a library does not run %s; set Credentials in its Config",
				PasswordCommandParam)
		}
		*credentials = d.Credentials()
	}
	*text = d.DSN
	return d, nil
}
