package reach

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"net"
	"os"
	"strings"

	"github.com/spf13/pflag"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/settings"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/input"
	"github.com/gavel-tx/gavel/internal/base/dsn"
	"github.com/gavel-tx/gavel/internal/base/usertext"
	"github.com/gavel-tx/gavel/proto/wire/transport"
)

// The environment variables. The clients for other languages read the last three as well.
const (
	// AddrEnv holds the address of the coordinator.
	AddrEnv = "GAVEL_ADDR"
	// urlEnv holds the URLs of the HTTP addresses.
	urlEnv = "GAVEL_URL"
	// TLSEnv holds a directory with ca.pem, and with cert.pem and key.pem unless there is a token.
	TLSEnv = "GAVEL_TLS"
	// TokenEnv holds a token.
	TokenEnv = "GAVEL_TOKEN"
)

// defaultAddr is where a coordinator listens by default.
const defaultAddr = "127.0.0.1:" + transport.CoordinatorPort

// Target has the flags that name a coordinator and the credentials for it, over gRPC or HTTP.
type Target struct {
	// File is the flag --config.
	File settings.File

	addr      string
	httpAddrs string
	getenv    func(string) string
	secure    settings.Secure
	tokenRef  string
	// insecureFlag tells --insecure=false from no flag.
	insecureFlag *pflag.Flag
	// askPorts is the only network access of a lookup.
	askPorts func(context.Context, Credentials, protocol, string) portsAnswer
}

// AddFlags adds --coordinator, --http, --config, and the flags that secure the connection.
func (t *Target) AddFlags(fs *pflag.FlagSet, getenv func(string) string) {
	t.getenv, t.askPorts = getenv, askPorts
	input.ParsedVar(fs, &t.addr, "coordinator", "gRPC `ADDR` of the coordinator: HOST or "+
		"HOST:PORT, or a comma-separated list (default from --config, "+AddrEnv+
		", or "+defaultAddr+")", parseAddrs)
	fs.StringVar(&t.httpAddrs, "http", "", "HTTP `ADDR` or URL of the coordinator, or a "+
		"comma-separated list; either this flag or --coordinator is enough")
	t.File.AddFlag(fs, "the defaults of the other flags")
	t.secure.AddFlags(fs)
	t.insecureFlag = fs.Lookup("insecure")
	fs.StringVar(&t.tokenRef, "token", "", "`REF` to your access token: env:NAME or file:PATH "+
		"(default the name in --tls-cert)")
}

// Secure is how the flags alone secure connections.
func (t *Target) Secure() settings.Secure { return t.secure }

// Origin says where an address is from.
type Origin string

// The origins, in the order in which they count.
const (
	FromFlag    Origin = "--coordinator"
	FromFile    Origin = "--config"
	FromEnv     Origin = AddrEnv
	FromDefault Origin = "default"
)

// namesGRPC reports whether a flag, the settings file or the environment has a gRPC address.
func (t *Target) namesGRPC(set settings.Stated) bool {
	return t.addr != "" || set.Advertise != "" || set.HasGRPC || t.getenv(AddrEnv) != ""
}

// Address returns the configured gRPC address, or several with commas between them. It ignores
// HTTP addresses.
func (t *Target) Address() (string, Origin, error) {
	set, err := t.File.Load()
	switch {
	case err != nil:
		return "", FromFile, err
	case t.addr != "":
		return t.addr, FromFlag, nil
	case set.Advertise != "" || set.HasGRPC:
		addr, err := parseAddrs(cmp.Or(set.Advertise, DialAddr(set.GRPC)))
		if err != nil {
			err = exit.Usagef("Correct grpc or advertise there.", "%s: %v", t.File.Path, err)
		}
		return addr, FromFile, err
	case t.getenv(AddrEnv) != "":
		addr, err := parseAddrs(t.getenv(AddrEnv))
		if err != nil {
			err = exit.Usagef("", "%s: %v", AddrEnv, err)
		}
		return addr, FromEnv, err
	case t.File.Path != "":
		return defaultAddr, FromFile, nil
	}
	return defaultAddr, FromDefault, nil
}

// DialAddr returns the address at which this machine reaches a server that listens at addr.
func DialAddr(addr string) string {
	host, port, err := net.SplitHostPort(addr)
	if err == nil && (host == "" || net.ParseIP(host).IsUnspecified()) {
		return net.JoinHostPort("127.0.0.1", port)
	}
	return addr
}

// parseAddrs returns the value of --coordinator for its text.
func parseAddrs(text string) (string, error) {
	targets, err := transport.Coordinators(text)
	return strings.Join(targets, ","), err
}

// Credentials secure a connection, and prove the command's name.
type Credentials struct {
	TLS      transport.TLS
	Insecure bool
	// Token, if not nil, reads the token. A command may run for longer than its token lasts.
	Token func() (string, error)
}

// Credentials returns those for a coordinator whose address has this origin. Its TLS files are the
// first of
//
//  1. the flags, which may also replace single files of 2 or 4;
//  2. client-tls and the like in the settings file;
//  3. GAVEL_TLS, unless --insecure is given, or the file's coordinator is asked and has no TLS;
//  4. the coordinator's own in the settings file.
//
// A token takes the place of the certificate's name, so it counts only if no earlier source has a
// certificate. Otherwise a variable could change who acts.
func (t *Target) Credentials(origin Origin) (Credentials, error) {
	set, err := t.File.Load()
	if err != nil {
		return Credentials{}, err
	}
	flags, client, own := t.secure.TLS(), set.ClientSecure().TLS(), set.TLS()
	c := Credentials{TLS: client, Insecure: set.Insecure}
	if t.insecureFlag.Changed {
		c.Insecure = t.secure.Insecure
	}
	isPlaintext := t.secure.Insecure || origin == FromFile && own.IsZero()
	switch dir := t.getenv(TLSEnv); {
	case !client.IsZero():
		c.TLS.CA = cmp.Or(client.CA, own.CA)
	case dir != "" && flags.IsZero() && !isPlaintext:
		if c.TLS, err = readTLSEnv(dir); err != nil {
			return c, err
		}
	case cmp.Or(flags.CA, own.CA) != "" &&
		(isUnusable(own.Key, fs.ErrPermission) || isUnusable(own.Key, fs.ErrNotExist)):
		c.TLS.CA = own.CA // The key is for the coordinator's user. A token or /metrics needs none.
	default:
		c.TLS = own
	}
	c.TLS = transport.TLS{Cert: cmp.Or(flags.Cert, c.TLS.Cert), Key: cmp.Or(flags.Key, c.TLS.Key),
		CA: cmp.Or(flags.CA, c.TLS.CA)}
	switch {
	case t.tokenRef != "":
		c.Token, err = t.tokenReader("--token", t.tokenRef)
	case flags.Cert != "":
	case set.ClientToken != "":
		c.Token, err = t.tokenReader(t.File.Path+": client-token", set.ClientToken)
	case c.TLS.IsZero() && t.getenv(TLSEnv) != "": // The token belongs to that coordinator too.
	case client.Cert == "" && t.getenv(TokenEnv) != "":
		c.Token, err = t.tokenReader(TokenEnv, "env:"+TokenEnv)
	}
	return c, err
}

// readTLSEnv returns the files in the directory of GAVEL_TLS.
func readTLSEnv(text string) (transport.TLS, error) {
	dir, err := usertext.ExpandPath(usertext.TrimValue(text))
	if err == nil {
		_, err = os.Stat(dir)
	}
	if err != nil {
		return transport.TLS{}, exit.Usagef("Set it to a directory with ca.pem, cert.pem and "+
			"key.pem.", "%s: %v", TLSEnv, err)
	}
	files := transport.Folder(dir)
	if isUnusable(files.Cert, fs.ErrNotExist) {
		files.Cert, files.Key = "", ""
	}
	return files, nil
}

// isUnusable reports whether a file cannot be opened for this reason.
func isUnusable(path string, reason error) bool {
	f, err := os.Open(path)
	if err == nil {
		_ = f.Close() // It was not read.
	}
	return errors.Is(err, reason)
}

// tokenReader reads the token once, so a fault is reported under the name of its source.
func (t *Target) tokenReader(source, ref string) (func() (string, error), error) {
	read := func() (string, error) { return dsn.Source{Getenv: t.getenv}.LookupToken(ref) }
	if _, err := read(); err != nil {
		return nil, exit.Usagef("", "%s: %v", source, err)
	}
	return read, nil
}
