package etcdhost

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"time"

	"github.com/gavel-tx/gavel/internal/base/dbserver"
)

// place is where a member listens, for clients and for the other members. A member remembers the
// addresses of the others with its data, so they must not change.
type place struct {
	Client string `json:"client"`
	Peer   string `json:"peer"`
}

// settle returns the places of n members. Those of a directory that is kept are in a file there.
func settle(ctx context.Context, dir string, n int) ([]place, error) {
	if dir == "" {
		return free(n)
	}
	file := filepath.Join(dir, "members.json")
	text, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return claim(file, n)
	}
	if err != nil {
		return nil, err
	}
	var all []place
	if err := json.Unmarshal(text, &all); err != nil || len(all) != n {
		return nil, fmt.Errorf("%s must name %d members (got %d): %w", file, n, len(all), err)
	}
	for _, p := range all {
		if err := errors.Join(await(ctx, p.Client), await(ctx, p.Peer)); err != nil {
			return nil, err
		}
	}
	return all, nil
}

// leaving is what the last process at an address gets to end, if its parent was killed.
const leaving = 5 * time.Second

// await returns when no process has an address.
func await(ctx context.Context, addr string) error {
	ctx, cancel := context.WithTimeout(ctx, leaving)
	defer cancel()
	for {
		l, err := net.Listen("tcp4", addr)
		if err == nil {
			return l.Close()
		}
		if !dbserver.Pause(ctx) {
			return fmt.Errorf("the cluster needs the address that it had: %w", err)
		}
	}
}

// claim writes the file of a new cluster.
func claim(file string, n int) ([]place, error) {
	all, err := free(n)
	if err != nil {
		return nil, err
	}
	text, err := json.Marshal(all)
	if err == nil {
		err = os.MkdirAll(filepath.Dir(file), 0o700)
	}
	if err == nil {
		err = os.WriteFile(file, text, 0o600)
	}
	return all, err
}

// free are places on loopback that no other process has.
func free(n int) ([]place, error) {
	all := make([]place, n)
	for i := range all {
		for _, to := range []*string{&all[i].Client, &all[i].Peer} {
			port, err := dbserver.FreePort()
			if err != nil {
				return nil, err
			}
			*to = fmt.Sprint("127.0.0.1:", port)
		}
	}
	return all, nil
}
