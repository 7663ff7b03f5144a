package rig

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"slices"

	"github.com/goccy/go-yaml"
)

// template is an empty database that gavel init has set up on a shared server.
type template struct {
	database string
	// settings is the text of init's settings file.
	settings []byte
}

func (p *serverPool) createTemplate(ctx context.Context, index int) (template, error) {
	server, err := p.postgres[index]()
	if err != nil {
		return template{}, err
	}
	r, err := Start(ctx, Config{Schema: []string{}, Databases: []DatabaseConfig{{Server: server}}})
	if err != nil {
		return template{}, fmt.Errorf("set up the template: %w", err)
	}
	settings, err := os.ReadFile(r.SettingsFile)
	return template{r.Databases[0].Database, settings}, errors.Join(err, r.Close(ctx))
}

// canUseTemplates reports whether copies of the templates can replace a run of gavel init.
func (c Config) canUseTemplates() bool {
	needsInit := func(d DatabaseConfig) bool {
		return d.isPrivate() || d.MariaDB || d.MariaDBServer != nil || d.Server != nil ||
			d.Database != ""
	}
	return c.Template && sharedServers != nil && c.Log == LogInDirectory && !c.FullSegments &&
		c.InitFlags == nil && c.Gavel == "" && !slices.ContainsFunc(c.Databases, needsInit)
}

func (d *Database) copyTemplate(ctx context.Context, sharedIndex int) error {
	t, err := d.rig.servers.templates[sharedIndex]()
	if err != nil {
		return err
	}
	d.rig.templateSettings = t.settings
	// The statement fails while the template still has a session of gavel init.
	return retry(ctx, "a copy of the template", func(ctx context.Context) error {
		return d.Server().Exec(ctx, "postgres",
			"CREATE DATABASE "+d.Database+" TEMPLATE "+t.database)
	})
}

// copySettings writes the template's settings, with this installation's log and databases.
func (r *Rig) copySettings() error {
	var settings map[string]any
	if err := yaml.Unmarshal(r.templateSettings, &settings); err != nil {
		return err
	}
	resources := map[string]string{}
	for _, d := range r.Databases {
		resources[d.Name] = d.formatURL(url.User(CoordinatorRole), "") +
			"&gavel_owner_role=" + OwnerRole
	}
	dir := filepath.Dir(r.SettingsFile)
	settings["resource"], settings["data"] = resources, r.Log
	if settings["witness"] != nil {
		settings["witness"] = dir
	}
	text, err := yaml.Marshal(settings)
	return errors.Join(err, os.MkdirAll(dir, 0o700), os.WriteFile(r.SettingsFile, text, 0o600))
}
