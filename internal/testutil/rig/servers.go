package rig

import (
	"context"
	"fmt"
	"sync"

	"github.com/gavel-tx/gavel/internal/lab/etcdhost"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/participant/mysql/mariahost"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

// Databases alternate between the first two shared PostgreSQL servers. The third has the logs.
const logServerIndex = 2

// serverPool starts each shared server, and builds gavel, at the first use.
type serverPool struct {
	cleanups
	gavel    func() (string, error)
	postgres [logServerIndex + 1]func() (*pghost.Server, error)
	mariaDB  func() (*mariahost.Server, error)
	etcd     func() (*etcdhost.Cluster, error)
	// templates has an entry for each server of databases.
	templates [logServerIndex]func() (template, error)
	// roles is held while roles are created. Concurrent changes of one role fail.
	roles sync.Mutex
	// roleSets has a key for each roleSet that exists.
	roleSets sync.Map
}

func newServerPool() *serverPool {
	// The servers outlive the test that starts them.
	p, ctx := &serverPool{}, context.Background()
	p.gavel = sync.OnceValues(func() (string, error) {
		dir, err := p.createTempDir()
		if err != nil {
			return "", err
		}
		return testdb.BuildGavel(ctx, dir)
	})
	for i := range p.postgres {
		p.postgres[i] = sync.OnceValues(func() (*pghost.Server, error) {
			return p.startPostgres(ctx, pghost.Installation{}, pghost.Config{
				Name: fmt.Sprint("shared ", i), Settings: map[string]string{"autovacuum": "off",
					"max_connections": "500", "max_prepared_transactions": "500"}})
		})
	}
	for i := range p.templates {
		p.templates[i] = sync.OnceValues(func() (template, error) {
			return p.createTemplate(ctx, i)
		})
	}
	p.mariaDB = sync.OnceValues(func() (*mariahost.Server, error) {
		return p.startMariaDB(ctx, map[string]string{"max_connections": "500"})
	})
	p.etcd = sync.OnceValues(func() (*etcdhost.Cluster, error) {
		return p.startEtcd(ctx, etcdhost.Config{})
	})
	return p
}

func (c *cleanups) startPostgres(
	ctx context.Context, programs pghost.Installation, config pghost.Config,
) (*pghost.Server, error) {
	start := programs.Start
	if programs.BinDir == "" {
		start = pghost.Start
	}
	server, err := start(ctx, config)
	if err == nil {
		c.OnClose(server.Stop)
	}
	return server, err
}

func (c *cleanups) startMariaDB(
	ctx context.Context, settings map[string]string,
) (*mariahost.Server, error) {
	programs, err := testdb.FindMariaDB()
	if err != nil {
		return nil, err
	}
	port, err := c.reservePort()
	if err != nil {
		return nil, err
	}
	options := []string{"skip-networking=0", "bind-address=127.0.0.1", fmt.Sprint("port=", port)}
	for name, value := range settings {
		options = append(options, name+"="+value)
	}
	server, err := programs.Start(ctx, mariahost.Config{Settings: options})
	if err == nil {
		c.OnClose(server.Stop)
	}
	return server, err
}

func (c *cleanups) startEtcd(
	ctx context.Context, config etcdhost.Config,
) (cluster *etcdhost.Cluster, err error) {
	if config.Program == "" {
		if config.Program, err = testdb.EtcdProgram(ctx); err != nil {
			return nil, err
		}
	}
	if cluster, err = etcdhost.Start(ctx, config); err == nil {
		c.OnClose(cluster.Stop)
	}
	return cluster, err
}
