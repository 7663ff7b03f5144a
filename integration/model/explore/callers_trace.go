package explore

import (
	"fmt"
	"strings"

	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/txn"
)

// This file has the words for reads, locks and barriers in a history.

func describeCallerEvent(e protocol.Event) string {
	switch e := e.(type) {
	case protocol.StartRead:
		return fmt.Sprintf("read resources=(%s) hold=%t", strings.Join(e.Request.Resources, ","),
			e.Request.Hold)
	case protocol.CheckRead:
		s := fmt.Sprintf("check token=%s strict=%t", e.Request.Token, e.Request.Strict)
		for _, snap := range e.Request.Snapshots {
			s += fmt.Sprintf("\n%s %d:%d:%v", snap.Resource, snap.Min, snap.Max, snap.Running)
		}
		return s
	case protocol.StartHold:
		return "hold"
	case protocol.ConfirmHold:
		return "confirmhold token=" + e.Token
	case protocol.LockCall:
		return describeLockCall(e)
	case protocol.AwaitCommits:
		return fmt.Sprintf("barrier seq=%d branch=%d", e.Request.ID.Seq(), e.Request.Branch)
	case protocol.MarkersFound:
		return fmt.Sprintf("markers rm=%d found=%v failed=%t", e.RM, sequencesOf(e.IDs),
			e.Err != nil)
	}
	return fmt.Sprintf("%T", e)
}

func describeLockCall(c protocol.LockCall) string {
	r := c.Request
	holder := "session=" + r.Session
	if !r.ID.IsZero() {
		holder = fmt.Sprintf("seq=%d", r.ID.Seq())
	}
	switch c.Act {
	case protocol.LockRenew:
		return fmt.Sprintf("renew %s token=%d ttl=%v", holder, r.Token, r.TTL)
	case protocol.LockRelease:
		return fmt.Sprintf("unlock %s token=%d", holder, r.Token)
	}
	return fmt.Sprintf("lock %s ttl=%v wait=%v", holder, r.TTL, r.Wait)
}

func describeCallerReply(r protocol.Reply) string {
	switch {
	case r.Lock != nil:
		return fmt.Sprintf("has %s %d for %v", r.Lock.Name, r.Lock.Token, r.Lock.Left)
	case r.Read != nil && r.Read.Token != "":
		return "token " + r.Read.Token
	case r.Read != nil && len(r.Read.Behind) > 0:
		return "stale " + strings.Join(r.Read.Behind, " ")
	}
	return "ok"
}

func describeVisible(s snapshot) string {
	var all []string
	for _, n := range s.visible {
		all = append(all, describeName(n))
	}
	return "[" + strings.Join(all, " ") + "]"
}

func sequencesOf(ids []txn.ID) (all []txn.Seq) {
	for _, id := range ids {
		all = append(all, id.Seq())
	}
	return all
}
