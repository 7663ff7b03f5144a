package rig

import (
	"github.com/gavel-tx/gavel/internal/lab/etcdhost"
	"github.com/gavel-tx/gavel/participant/mysql/mariahost"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

// The roles of an installation. Password is their password at PostgreSQL. They have none at
// MariaDB.
const (
	AppRole         = "app"
	CoordinatorRole = "gavel"
	OwnerRole       = "gavel_owner"
	LogRole         = "gavel_log"
	Password        = "secret"
)

// The names of the default resources.
const (
	BankA = "bank_a"
	BankB = "bank_b"
)

// LogKind selects where the log is stored.
type LogKind int

// The kinds of logs.
const (
	LogInDirectory LogKind = iota
	LogInPostgres
	LogInEtcd
)

// Config describes an installation. The zero value has two PostgreSQL databases on two shared
// servers, a log in a directory, and no coordinator.
type Config struct {
	// Databases defaults to BankA and BankB.
	Databases []DatabaseConfig
	// Schema is run as superuser in each PostgreSQL database that has no Schema. AppRole can use
	// all tables and sequences in the schema public, including later ones. Defaults to [Schema].
	Schema []string
	// Template copies databases that gavel init has set up once, which saves most of the CPU time.
	// The log is then unused, and InitOutput is empty. Template applies only to a log in a
	// directory with shared PostgreSQL servers; gavel init still runs for other installations.
	Template bool
	// OneServer puts all databases that use a shared PostgreSQL server on the first one.
	OneServer bool

	// Log defaults to LogInDirectory.
	Log LogKind
	// LogDatabase selects the server for LogInPostgres. Defaults to a third shared server.
	LogDatabase DatabaseConfig
	// Etcd is the caller's cluster for LogInEtcd. Defaults to a shared cluster with one member.
	Etcd *etcdhost.Cluster
	// PrivateEtcd starts a separate cluster. Its Program defaults to testdb.EtcdProgram.
	PrivateEtcd *etcdhost.Config
	// FullSegments gives a log in a directory the binary's segment size. By default the first
	// segments have testdb.SegmentSize, which is much faster to create.
	FullSegments bool
	// SeparateLog runs gavel log init first, which init requires if the databases already serve
	// another log. A log in PostgreSQL needs a server that has LogRole.
	SeparateLog bool

	// Coordinators is the number of coordinator processes. The first becomes the owner.
	Coordinators int
	// Flags are added for each coordinator, and InitFlags for gavel init.
	Flags, InitFlags []string
	// Configure may change the exported fields of each coordinator and sidecar before its first
	// start.
	Configure func(*Process)
	// Links makes coordinators and sidecars reach everything through a [Link].
	Links bool

	// Gavel is the binary. Defaults to a build of this tree.
	Gavel string
	// Postgres has the programs of private servers. Defaults to those that pghost finds.
	Postgres pghost.Installation
	// Dir gets the settings and the log, and is kept. Defaults to a temporary directory.
	Dir string
	// OutputDir gets the server logs of processes. Defaults to Dir.
	OutputDir string
}

// StandbyKind selects the replication to a database standby.
type StandbyKind int

// The kinds of database standbys.
const (
	NoStandby StandbyKind = iota
	AsyncStandby
	SyncStandby
)

// DatabaseConfig describes one resource.
type DatabaseConfig struct {
	// Name is the resource's name. Defaults to bank_a, bank_b and so on, by position.
	Name string
	// Database is created unless it exists. Defaults to Name on a private server, and otherwise to
	// a unique name.
	Database string
	// Schema defaults to Config.Schema, or at MariaDB to [MariaDBSchema]. MariaDB needs one
	// statement in each element.
	Schema []string

	// Private starts a separate server. Settings and Standby imply it.
	Private bool
	// Settings configure the private server.
	Settings map[string]string
	// Server is the caller's PostgreSQL server. The rig sets the passwords of its roles there.
	Server *pghost.Server
	// MariaDB selects the server of testdb.FindMariaDB instead of PostgreSQL.
	MariaDB bool
	// MariaDBServer is the caller's server of MariaDB or MySQL, and implies MariaDB.
	MariaDBServer *mariahost.Server
	// Markers runs [Database.InitMarkers] before the coordinators start. It implies MariaDB.
	// Without MariaDBServer, it also implies a private server with a synced binary log.
	Markers bool

	// Proxy puts [Database.Proxy] into all URLs except the administrator's. Standby implies it.
	Proxy bool
	// Standby starts a hot standby for [Database.Promote].
	Standby StandbyKind
	// Socket makes all URLs use the Unix socket, which works across network namespaces.
	Socket bool
	// Sidecar makes coordinator processes reach the database through gavel participant.
	Sidecar bool
	// Execute lets clients run SQL as AppRole through the coordinator, and through the sidecar.
	Execute bool
	// MaxConns limits [Database.Pool] and [Database.Admin]. Defaults to 16.
	MaxConns int32
}

func (c DatabaseConfig) isPrivate() bool {
	return c.Server == nil && c.MariaDBServer == nil &&
		(c.Private || c.Settings != nil || c.Markers || c.Standby != NoStandby)
}
