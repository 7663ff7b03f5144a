package etcdkv

import (
	"errors"
	"slices"
	"sync"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/gavel-tx/gavel/txlog/etcdlog"
)

// router chooses the members that get the calls. Any member takes each of them, but all except the
// leader only pass it on, which costs a fifth of the time of an append.
type router struct {
	client *clientv3.Client
	// members are the addresses of all members that are known.
	members []string

	mu sync.Mutex
	// leader is the only one that is called, or empty. Then all are, without one that has failed.
	leader, excluded string
}

// followLeader takes the states of the members. A leader that has lost its majority may not know it
// yet: the one with the latest term counts.
func (r *router) followLeader(members []Member) {
	leader, term := "", uint64(0)
	for _, m := range members {
		if m.Leader && m.term >= term {
			leader, term = m.Address, m.term
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if leader != "" && leader != r.leader {
		r.leader, r.excluded = leader, ""
		r.client.SetEndpoints(leader)
	}
}

// handleError wraps the error of a call. Unless a member sent it, the next calls go to the other
// members: they know a new leader, or reach the old one. If they fail too, all are called.
func (r *router) handleError(err error) error {
	err = wrapError(err)
	r.mu.Lock()
	defer r.mu.Unlock()
	if isMemberResponse(err) || r.leader == "" && r.excluded == "" {
		return err
	}
	r.leader, r.excluded = "", r.leader
	r.client.SetEndpoints(slices.DeleteFunc(slices.Clone(r.members), func(m string) bool {
		return m == r.excluded && len(r.members) > 1
	})...)
	return err
}

func isMemberResponse(err error) bool {
	return slices.ContainsFunc([]error{etcdlog.ErrFull, etcdlog.ErrCompacted, etcdlog.ErrNoLease,
		etcdlog.ErrDenied, etcdlog.ErrDamaged}, func(e error) bool { return errors.Is(err, e) })
}
