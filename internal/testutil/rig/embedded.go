package rig

import (
	"context"
	"errors"
	"log/slog"

	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/mysql"
	"github.com/gavel-tx/gavel/participant/postgres"
)

// NewResource returns an adapter that logs in as CoordinatorRole. The caller closes its Manager.
func (d *Database) NewResource() (r coordinator.Resource, err error) {
	r.Name, r.Kind = d.Name, d.kind()
	if d.MariaDB != nil {
		r.Manager, err = mysql.New(mysql.Config{Name: d.Name, DSN: d.ResourceURL()})
	} else {
		r.Manager, err = postgres.New(postgres.Config{Name: d.Name, DSN: d.ResourceURL()})
	}
	return r, err
}

// Embedded is a coordinator in this process.
type Embedded struct {
	*coordinator.Coordinator
	// Output has its server log, as text.
	Output testmain.Buffer

	closers cleanups
}

// OpenEmbedded opens a coordinator with an adapter for each database, until [Rig.Close]. The edits
// may wrap the adapters, and must set the log unless it is in a directory. Use [AwaitResources]
// before the first transaction.
func (r *Rig) OpenEmbedded(
	ctx context.Context, edits ...func(*coordinator.Config),
) (_ *Embedded, err error) {
	e := &Embedded{}
	r.OnClose(e.closers.close)
	config := coordinator.Config{CallTimeout: testmain.Timeout,
		Logger: slog.New(slog.NewTextHandler(&e.Output, nil))}
	if r.config.Log == LogInDirectory {
		if config.Dir = r.Log; !r.config.FullSegments {
			config.SegmentSize = testdb.SegmentSize
		}
	}
	for _, d := range r.Databases {
		resource, err := d.NewResource()
		if err != nil {
			return nil, err
		}
		e.closers.addCloser(resource.Manager.(participant.Closer).Close)
		config.Resources = append(config.Resources, resource)
	}
	for _, edit := range edits {
		edit(&config)
	}
	if e.Coordinator, err = coordinator.Open(ctx, config); err != nil {
		return nil, errors.Join(err, e.Close())
	}
	e.closers.addCloser(e.Coordinator.Close)
	return e, nil
}

// Close closes the coordinator and its adapters. A deposed coordinator returns why it has stopped.
// Later calls, including the call from [Rig.Close], return nil.
func (e *Embedded) Close() error { return e.closers.close(context.Background()) }
