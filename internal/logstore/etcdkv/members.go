package etcdkv

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/gavel-tx/gavel/txlog/etcdlog"
)

// defaultQuota is that of a member without --quota-backend-bytes.
const defaultQuota = 2 << 30

// Member is what one member of etcd says about itself, or why it says nothing.
type Member struct {
	Address string
	Err     error
	Version string
	Leader  bool
	// Size is that of the database's file in bytes, which etcd compares with Quota. InUse is Size
	// without the free pages. A compaction lowers InUse, and only a defragmentation lowers Size.
	Size, InUse int64
	// Quota is in bytes. It is 0 if it is unknown, and negative if there is none.
	Quota int64
	// Full and Corrupt are alarms. An alarm holds for the whole cluster until it is disarmed.
	Full, Corrupt bool

	// term is that of raft, or 0 if it is unknown.
	term uint64
	// mayHaveAlarm is false if the member has reported that it has no fault.
	mayHaveAlarm bool
}

// Used is what counts against the quota. etcd writes into free pages before its file grows, so they
// count as room, up to a tenth of the quota: a large value may fit into none of the gaps.
func (m Member) Used() int64 { return max(m.InUse, m.Size-m.Quota/10) }

// quotaFraction is the part of its quota that the member has used, or 0 without a quota.
func (m Member) quotaFraction() float64 {
	if m.Quota <= 0 {
		return 0
	}
	return float64(m.Used()) / float64(m.Quota)
}

// Members asks all members that are known, at once. It omits alarms that cannot be read.
func (kv KV) Members(ctx context.Context) []Member {
	members, _ := kv.queryMembers(ctx)
	return members
}

// queryMembers also returns the error of a failed request for the alarms.
func (kv KV) queryMembers(ctx context.Context) ([]Member, error) {
	// etcd answers this request through raft, with a write, so it is made only on suspicion. It
	// must not wait for a member that is down, which uses up ctx.
	var alarms *clientv3.AlarmResponse
	var err error
	listAlarms := sync.OnceFunc(func() { alarms, err = kv.Client.AlarmList(ctx) })
	members := make([]Member, len(kv.router.members))
	var all sync.WaitGroup
	for i, address := range kv.router.members {
		all.Go(func() {
			m := kv.queryMember(ctx, address)
			if m.mayHaveAlarm {
				listAlarms()
			}
			if m.Err == nil && m.Quota == 0 {
				m.Quota = kv.findQuota(ctx, m)
			}
			members[i] = m
		})
	}
	all.Wait()
	for i := range members {
		members[i].Full = hasAlarm(alarms, etcdserverpb.AlarmType_NOSPACE)
		members[i].Corrupt = hasAlarm(alarms, etcdserverpb.AlarmType_CORRUPT)
	}
	return members, err
}

func hasAlarm(list *clientv3.AlarmResponse, kind etcdserverpb.AlarmType) bool {
	return list != nil && slices.ContainsFunc(list.Alarms, func(a *etcdserverpb.AlarmMember) bool {
		return a.Alarm == kind
	})
}

// queryMember reads the status of a member. Some releases, such as 3.6.5, tell it to root alone:
// then their metrics serve.
func (kv KV) queryMember(ctx context.Context, address string) Member {
	s, err := kv.Client.Status(ctx, address)
	if errors.Is(err, rpctypes.ErrPermissionDenied) {
		m, err := kv.metrics.readMember(ctx, address)
		if errors.Is(err, errNoMetrics) {
			err = fmt.Errorf("%w: %w", etcdlog.ErrNoStatus, err)
		}
		m.Address, m.Err, m.mayHaveAlarm = address, err, err == nil
		return m
	}
	if err != nil {
		return Member{Address: address, Err: err}
	}
	return Member{Address: address, Version: s.Version, Leader: s.Leader == s.Header.MemberId,
		Size: s.DbSize, InUse: s.DbSizeInUse, Quota: s.DbSizeQuota, term: s.RaftTerm,
		mayHaveAlarm: len(s.Errors) > 0}
}

// findQuota is the quota of a member whose status has none. 3.5 has no such field, and early
// releases of 3.6 report the flag, which is 0 by default.
func (kv KV) findQuota(ctx context.Context, m Member) int64 {
	if strings.HasPrefix(m.Version, "3.5.") {
		return kv.metrics.readQuota(ctx, m.Address)
	}
	return defaultQuota
}

// Space implements etcdlog.KV. The member that is closest to its quota counts, and one that is down
// must not hide the others. The answers also show which of them leads.
func (kv KV) Space(ctx context.Context) (used, quota int64, err error) {
	members, alarmErr := kv.queryMembers(ctx)
	kv.router.followLeader(members)
	var fullest *Member
	for _, m := range members {
		if m.Err != nil {
			err = errors.Join(err, m.Err)
		} else if fullest == nil || m.quotaFraction() > fullest.quotaFraction() {
			fullest = &m
		}
	}
	switch {
	case fullest == nil:
		return 0, 0, fmt.Errorf("no member tells its space: %w", wrapError(err))
	case fullest.Full:
		return 0, 0, fmt.Errorf("%w: it has raised the alarm NOSPACE", etcdlog.ErrFull)
	case alarmErr != nil && !isAuthError(alarmErr):
		return 0, 0, fmt.Errorf("list the alarms: %w", wrapError(alarmErr))
	}
	return fullest.Used(), fullest.Quota, nil
}

// Version implements etcdlog.KV. A member that is down must not delay the answer.
func (kv KV) Version(ctx context.Context) (string, error) {
	ctx, cancel := context.WithCancel(ctx)
	responses := make(chan Member, len(kv.router.members))
	var all sync.WaitGroup
	defer all.Wait()
	defer cancel()
	for _, address := range kv.router.members {
		all.Go(func() { responses <- kv.queryMember(ctx, address) })
	}
	var errs error
	for range kv.router.members {
		m := <-responses
		if m.Err == nil {
			return m.Version, nil
		}
		errs = errors.Join(errs, m.Err)
	}
	return "", wrapError(errs)
}
