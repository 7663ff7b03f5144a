package checkup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/place"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/internal/logstore/etcdkv"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txlog/etcdlog"
)

// memberTimeout bounds how long a check waits for one member of etcd.
const memberTimeout = 2 * time.Second

// checkEtcdLog looks at the members of etcd, and at the log that they have.
func checkEtcdLog(ctx context.Context, io ui.IO, text string) []Finding {
	s, err := place.Connect(ctx, io.Getenv, text)
	if err != nil {
		return []Finding{logErrorFinding("etcd", text, err)}
	}
	defer s.Close()
	memberCtx, cancel := context.WithTimeout(ctx, memberTimeout)
	found := checkMembers(s.Members(memberCtx))
	cancel()
	return append(found, checkSharedLog(ctx, s, text))
}

func logErrorFinding(subject, log string, err error) Finding {
	f := FromError(subject, exit.WrapLogError(log, err))
	f.isLogUnread = errors.Is(err, etcdlog.ErrUnreachable)
	return f
}

// The steps that make space in etcd. It keeps older versions of its keys until it is compacted,
// their pages until it is defragmented, and its alarm until that is disarmed.
const (
	CompactEtcd = `etcdctl compact "$(etcdctl get / -w fields | awk '/^"Revision"/ {print $3}')"`
	DefragEtcd  = "etcdctl defrag --cluster"
	DisarmEtcd  = "etcdctl alarm disarm"
)

// quotaAdvice follows the steps if etcd is full of data or history.
const quotaAdvice = "  # also start etcd with --auto-compaction-mode=periodic and " +
	"--auto-compaction-retention=5m, or with a larger --quota-backend-bytes"

// checkMembers has a line for each member, and one for each fault.
func checkMembers(members []etcdkv.Member) (found []Finding) {
	for _, m := range members {
		found = append(found, checkMember(m)...)
	}
	if slices.ContainsFunc(members, func(m etcdkv.Member) bool { return m.Corrupt }) {
		found = append(found, Fail("etcd", "etcdctl endpoint hashkv"+formatEndpoints(members...)+
			"  # replace the member whose hash differs",
			"etcd has raised the alarm CORRUPT: the data of members differ"))
	}
	if slices.ContainsFunc(members, func(m etcdkv.Member) bool { return m.Full }) {
		fix := DisarmEtcd + formatEndpoints(members...)
		if slices.ContainsFunc(members, isCrowded) {
			fix += "  # first make space at the members above"
		}
		found = append(found, Fail("etcd", fix,
			"etcd has raised the alarm NOSPACE: it refuses to write"))
	}
	if len(members) == 1 {
		found = append(found, Warn("etcd", "etcdctl member list"+formatEndpoints(members...)+
			"  # name all members; etcd needs three to survive the loss of one",
			"only one member is named"))
	}
	return found
}

// formatEndpoints returns the flag with which etcdctl reaches the members, after a space.
func formatEndpoints(members ...etcdkv.Member) string {
	var addresses []string
	for _, m := range members {
		addresses = append(addresses, m.Address)
	}
	return " " + ui.ShellJoin("--endpoints", strings.Join(addresses, ","))
}

func isCrowded(m etcdkv.Member) bool { return etcdlog.IsCrowded(m.Used(), m.Quota) }

func checkMember(m etcdkv.Member) (found []Finding) {
	name := m.Address[strings.LastIndexByte(m.Address, '/')+1:]
	add := func(level participant.Level, fix, format string, args ...any) {
		found = append(found, FromCheck("etcd", participant.Check{Level: level, Fix: fix,
			What: "member " + name + fmt.Sprintf(format, args...)}))
	}
	if errors.Is(m.Err, etcdlog.ErrNoStatus) {
		add(participant.LevelWarn, exit.Classify(m.Err).Do, ": %v", m.Err)
		return found
	}
	if m.Err != nil {
		add(participant.LevelWarn, "etcdctl endpoint health"+formatEndpoints(m)+
			"  # start it, or correct its address; no transaction can "+
			"commit unless most members answer", " does not answer: %v", m.Err)
		return found
	}
	role, of := "", ""
	if m.Leader {
		role = ", leader"
	}
	if m.Quota > 0 {
		of = " of " + ui.FormatSize(m.Quota)
	}
	add(participant.LevelOK, "", ": etcd %s%s, %s%s used, in a file of %s", m.Version, role,
		ui.FormatSize(m.InUse), of, ui.FormatSize(m.Size))
	if err := etcdlog.Supports(m.Version); err != nil {
		add(participant.LevelFail, "upgrade the member", ": %v", err)
	}
	compact := strings.ReplaceAll(CompactEtcd, "etcdctl", "etcdctl"+formatEndpoints(m))
	defrag := "etcdctl defrag" + formatEndpoints(m)
	switch {
	case m.Quota == 0:
		add(participant.LevelWarn, "upgrade to etcd 3.6, or start it without "+
			"--listen-client-http-urls", " does not report its quota: transactions go on until "+
			"etcd is full")
	case etcdlog.IsCrowded(m.InUse, m.Quota):
		add(participant.LevelFail, compact+"\n"+defrag+quotaAdvice,
			" has used more than 80 %% of its quota: no new transaction can begin")
	case isCrowded(m):
		add(participant.LevelFail, defrag, " has a file of more than 90 %% of its quota, "+
			"with free pages: no new transaction can begin")
	}
	return found
}
