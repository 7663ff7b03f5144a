package mylogin

import (
	"cmp"
	"net"
	"net/url"
	"strings"

	"github.com/go-sql-driver/mysql"

	"github.com/gavel-tx/gavel/internal/base/dsn"
	"github.com/gavel-tx/gavel/internal/base/usertext"
)

// ParseURL is the [dsn.Parser] for mysql:// and mariadb://. The URL may have the parameters of the
// driver. The parameter socket names a Unix socket instead of host and port.
func ParseURL(text string) (d dsn.Database, err error) {
	u, err := dsn.Parse(text)
	if err != nil {
		return d, err
	}
	c := mysql.NewConfig()
	c.User, c.Passwd, c.DBName, c.Net = u.User, u.Password, u.Database(), "tcp"
	if u.Scheme != "mysql" && u.Scheme != "mariadb" || strings.Contains(u.Hosts, ",") ||
		c.DBName == "" || strings.Contains(c.DBName, "/") {
		return d, usertext.Errorf("", "a mysql:// URL must name a database and one host: "+
			"mysql://USER@HOST:PORT/DATABASE")
	}
	q := u.Query()
	if d.Password, err = dsn.CutPasswordSource(u, q); err != nil {
		return d, err
	}
	if d.MaxServerConns, err = dsn.CutMaxConnections(q); err != nil {
		return d, err
	}
	host := url.URL{Host: strings.Replace(u.Hosts, "%25", "%", 1)} // An IPv6 zone is encoded.
	c.Addr = net.JoinHostPort(host.Hostname(), cmp.Or(host.Port(), "3306"))
	if socket := q.Get("socket"); socket != "" {
		c.Net, c.Addr = "unix", socket
		q.Del("socket")
	}
	d.DSN = strings.TrimSuffix(c.FormatDSN()+"?"+q.Encode(), "?")
	parsed, err := mysql.ParseDSN(d.DSN)
	if err != nil {
		// The driver's error may contain the password.
		return d, usertext.Errorf("", "a mysql:// URL has parameters that the driver does not "+
			"support")
	}
	if parsed.User != c.User || parsed.Passwd != c.Passwd || parsed.Net != c.Net ||
		parsed.Addr != c.Addr || parsed.DBName != c.DBName {
		// The driver's format has no escapes.
		return d, usertext.Errorf("", "a mysql:// URL has a user or database name that the driver "+
			"would misread, such as a user with a colon")
	}
	return d, nil
}
