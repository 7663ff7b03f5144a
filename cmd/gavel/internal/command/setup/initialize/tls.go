package initialize

import (
	"cmp"
	"os"
	"path/filepath"
	"strings"

	"github.com/jackc/pgservicefile"
)

// inheritedParams maps the parameters that select and authenticate a PostgreSQL server to their
// environment variables.
func inheritedParams() map[string]string {
	return map[string]string{"sslmode": "PGSSLMODE", "sslrootcert": "PGSSLROOTCERT",
		"sslcert": "PGSSLCERT", "sslkey": "PGSSLKEY", "sslsni": "PGSSLSNI",
		"sslnegotiation": "PGSSLNEGOTIATION", "channel_binding": "PGCHANNELBINDING",
		"target_session_attrs": "PGTARGETSESSIONATTRS"}
}

// withInheritedParams adds the parameters that the driver takes from a service file, the
// environment and the home directory, in that order of precedence. The coordinator may have none of
// these sources, and would then verify no certificate. Paths become absolute.
func (u databaseURL) withInheritedParams() (databaseURL, error) {
	home, _ := os.UserHomeDir() // Without a home directory, there are no default files.
	service, err := u.readService(home)
	if err != nil {
		return u, err
	}
	if u.params["ssl"] == "true" {
		u = u.withParam("sslmode", cmp.Or(u.params["sslmode"], "require")).withParam("ssl", "")
	}
	defaults := map[string]string{}
	root := filepath.Join(home, ".postgresql", "root.crt")
	if _, err := os.Stat(root); err == nil && home != "" {
		defaults["sslrootcert"] = root
	}
	for key, variable := range inheritedParams() {
		value, isInURL := u.params[key]
		if !isInURL {
			value = cmp.Or(service[key], os.Getenv(variable), defaults[key])
		}
		if value == "" {
			continue
		}
		if key == "sslcert" || key == "sslkey" || key == "sslrootcert" && value != "system" {
			if value, err = filepath.Abs(value); err != nil {
				return u, err
			}
		}
		u = u.withParam(key, value)
	}
	return u, nil
}

// readService returns the URL's entry in the connection service file, or nil.
func (u databaseURL) readService(home string) (map[string]string, error) {
	name := cmp.Or(u.params["service"], os.Getenv("PGSERVICE"))
	if name == "" {
		return nil, nil
	}
	file, err := pgservicefile.ReadServicefile(cmp.Or(u.params["servicefile"],
		os.Getenv("PGSERVICEFILE"), filepath.Join(home, ".pg_service.conf")))
	if err != nil {
		return nil, err
	}
	service, err := file.GetService(name)
	if err != nil {
		return nil, err
	}
	return service.Settings, nil
}

// noteMissingTLS reports a URL in the settings that verifies the server only because of this
// process's environment. Earlier releases wrote such URLs.
func (s *setup) noteMissingTLS(sec *section, d *database) error {
	mode := d.url.params["sslmode"]
	if mode != "require" && !strings.HasPrefix(mode, "verify-") {
		return nil
	}
	text, err := s.src.Lookup(d.ref)
	if err != nil {
		return err
	}
	var missing []string
	for _, key := range []string{"sslmode", "sslrootcert"} {
		if value := d.url.params[key]; value != "" && splitURL(text).params[key] == "" {
			missing = append(missing, key+"="+escape(value))
		}
	}
	if len(missing) > 0 {
		sec.note("the coordinator's URL lacks the TLS settings of this environment; append:\n&" +
			strings.Join(missing, "&"))
	}
	return nil
}
