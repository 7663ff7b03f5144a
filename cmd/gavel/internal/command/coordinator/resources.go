package coordinator

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/resource"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/settings"
	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/node"
	"github.com/gavel-tx/gavel/txn"
)

// addedResources are the resources that operators have added to the coordinator of this process.
type addedResources struct {
	// open opens a resource of the settings file.
	open func(ctx context.Context, name string) (resource.Opened, error)
	// initial are the resources that the process has started with.
	initial []resource.Opened

	mu     sync.Mutex
	opened map[string]resource.Opened
}

// loadResourceURL returns the URL that the settings file has for a resource by now. Clients only
// give the name: by an address they could lead the coordinator anywhere.
func loadResourceURL(file, name string) (url string, err error) {
	if file == "" {
		return "", errors.New("the coordinator runs without --config, and takes no resources " +
			"while it runs")
	}
	current, err := settings.Load(file)
	if err != nil {
		return "", err
	}
	url, ok := current.Resource[name]
	if !ok {
		return "", fmt.Errorf("must be a resource of %s; write it there first", file)
	}
	return url, nil
}

// close closes all of them. No coordinator uses them any longer.
func (s *addedResources) close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	var errs []error
	for _, o := range s.opened {
		errs = append(errs, o.Close())
	}
	s.opened = nil
	return errors.Join(errs...)
}

// disconnect ends the sessions of an initial resource. The caller holds mu.
func (s *addedResources) disconnect(name string) error {
	for _, o := range s.initial {
		if o.Name == name {
			node.Disconnect(o.Manager)
			return o.StopRelay()
		}
	}
	return nil
}

// Resources implements server.Managed.
func (f *frontend) Resources(ctx context.Context) ([]coordinator.ResourceStatus, error) {
	return callActive(f, func(c *node.Owner) ([]coordinator.ResourceStatus, error) {
		return c.Resources(ctx)
	})
}

// SetResourceMode implements server.Managed.
func (f *frontend) SetResourceMode(ctx context.Context, name string, mode txn.ResourceMode) error {
	_, err := callActive(f, func(c *node.Owner) (struct{}, error) {
		f.added.mu.Lock()
		defer f.added.mu.Unlock()
		err := c.SetResourceMode(ctx, name, mode)
		if isApplied(err) && f.witnesses != nil {
			f.witnesses.SetPaused(name, mode == txn.ResourcePaused)
		}
		return struct{}{}, err
	})
	return err
}

// AcknowledgeLoss implements server.Acknowledger.
func (f *frontend) AcknowledgeLoss(ctx context.Context, name string) error {
	_, err := callActive(f, func(c *node.Owner) (struct{}, error) {
		return struct{}{}, c.AcknowledgeLoss(ctx, name)
	})
	return err
}

// OpenResource implements server.Stocked.
func (f *frontend) OpenResource(ctx context.Context, name string) error {
	_, err := callActive(f, func(c *node.Owner) (struct{}, error) {
		f.added.mu.Lock()
		defer f.added.mu.Unlock()
		o, err := f.added.open(ctx, name)
		if err != nil {
			return struct{}{}, txn.Refusef(txn.ReasonInvalid, "name", "%v", err).At(name)
		}
		err = c.AddResource(ctx, coordinator.Resource{Name: name, Kind: o.Kind, Manager: o.Manager})
		if !isApplied(err) {
			return struct{}{}, errors.Join(err, o.Close())
		}
		if f.added.opened == nil {
			f.added.opened = map[string]resource.Opened{}
		}
		f.added.opened[name] = o
		if f.witnesses != nil {
			f.witnesses.Add(name, o.Manager)
		}
		return struct{}{}, err
	})
	return err
}

// RemoveResource implements server.Stocked. A resource of the settings is disconnected, but stays
// open for the next takeover.
func (f *frontend) RemoveResource(ctx context.Context, name string) error {
	_, err := callActive(f, func(c *node.Owner) (struct{}, error) {
		err := c.RemoveResource(ctx, name)
		if !isApplied(err) {
			return struct{}{}, err
		}
		f.added.mu.Lock()
		defer f.added.mu.Unlock()
		if f.witnesses != nil {
			f.witnesses.Remove(name)
		}
		o, added := f.added.opened[name]
		if !added {
			return struct{}{}, errors.Join(err, f.added.disconnect(name))
		}
		delete(f.added.opened, name)
		return struct{}{}, errors.Join(err, o.Close())
	})
	return err
}

// isApplied reports whether an act was done, though perhaps not on record yet.
func isApplied(err error) bool {
	return err == nil || txn.ReasonOf(err) == txn.ReasonNotRecorded
}
