package rig

// AddAlias appends a second resource for a PostgreSQL database, which gavel init would reject. Only
// coordinators that are created later know it. The alias has Admin and the URLs, but no Pool.
func (r *Rig) AddAlias(name string, d *Database) {
	alias := &Database{Name: name, Database: d.Database, Admin: d.Admin, rig: r, addr: d.addr}
	alias.primary.Store(d.Server())
	r.Databases = append(r.Databases, alias)
}
