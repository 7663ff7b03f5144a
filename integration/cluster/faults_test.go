//go:build integration || soak

package cluster_test

import (
	"context"
	"errors"
	"math/rand/v2"
	"syscall"
	"testing"
	"time"
)

// fault strikes a part of the cluster. The function that it returns ends it.
type fault struct {
	name   string
	strike func(t *testing.T, dice *rand.Rand) (end func() error, err error)
}

// faults are all of them. Each is as likely as the others.
func faults() []fault {
	return []fault{
		{"the owner is killed", func(t *testing.T, _ *rand.Rand) (func() error, error) {
			n := owner(t)
			n.proc.Kill()
			return n.start, nil
		}},
		{"any coordinator is killed", func(_ *testing.T, dice *rand.Rand) (func() error, error) {
			n := shared.nodes[dice.IntN(members)]
			n.proc.Kill()
			return n.start, nil
		}},
		{"the owner is stopped in order", func(t *testing.T, _ *rand.Rand) (func() error, error) {
			n := owner(t)
			n.proc.Stop(t.Context(), syscall.SIGTERM)
			return n.start, nil
		}},
		{"the owner is frozen", func(t *testing.T, _ *rand.Rand) (func() error, error) {
			return freeze(owner(t).proc.PID())
		}},
		{"a member of etcd is killed", func(t *testing.T, dice *rand.Rand) (func() error, error) {
			m := shared.etcd.Members[dice.IntN(members)]
			m.Kill()
			return func() error { return m.Launch(t.Context()) }, nil
		}},
		{"a member of etcd is frozen", func(_ *testing.T, dice *rand.Rand) (func() error, error) {
			return freeze(shared.etcd.Members[dice.IntN(members)].PID())
		}},
		{"a member of etcd is cut off", func(_ *testing.T, dice *rand.Rand) (func() error, error) {
			one := dice.IntN(members)
			var rest []machine
			for i, m := range shared.hosts[:members] {
				if i != one {
					rest = append(rest, m)
				}
			}
			return cut(dice, shared.hosts[one], rest...)
		}},
		{"the owner is cut off from etcd", func(t *testing.T, d *rand.Rand) (func() error, error) {
			return cut(d, owner(t).machine, shared.hosts[:members]...)
		}},
		{"the owner is cut off from all", func(t *testing.T, d *rand.Rand) (func() error, error) {
			n := owner(t)
			rest := []machine{here()}
			for _, m := range shared.hosts {
				if m != n.machine {
					rest = append(rest, m)
				}
			}
			return cut(d, n.machine, rest...)
		}},
		{"callers do not reach the owner", func(t *testing.T, d *rand.Rand) (func() error, error) {
			return cut(d, here(), owner(t).machine)
		}},
	}
}

func freeze(pid int) (func() error, error) {
	return func() error { return syscall.Kill(pid, syscall.SIGCONT) },
		syscall.Kill(pid, syscall.SIGSTOP)
}

// cut separates one machine from others: what it sends gets lost, or what they send, or both.
func cut(dice *rand.Rand, one machine, rest ...machine) (func() error, error) {
	way := dice.IntN(3)
	var err error
	var heal []func() error
	for _, m := range rest {
		if way != 0 {
			err = errors.Join(err, one.cut(m))
			heal = append(heal, func() error { return one.heal(m) })
		}
		if way != 1 {
			err = errors.Join(err, m.cut(one))
			heal = append(heal, func() error { return m.heal(one) })
		}
	}
	return func() (err error) {
		for _, end := range heal {
			err = errors.Join(err, end())
		}
		return err
	}, err
}

// last lets a fault go on for a moment: from none to longer than a lease.
func last(ctx context.Context, dice *rand.Rand) {
	select {
	case <-ctx.Done():
	case <-time.After(time.Duration(dice.Int64N(int64(4 * time.Second)))):
	}
}
