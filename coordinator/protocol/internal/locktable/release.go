package locktable

import "slices"

// Release releases the lock of a session. Without a token, it also cancels the session's wait. The
// Reply follows when the release is durable. If Release returns an error, no Reply follows.
func (t *Table) Release(c Call) error {
	l, err := t.findHeldLock(c)
	if err != nil {
		return err
	}
	if c.Token == 0 {
		session := Grant{Session: c.Session, Principal: c.Principal}
		t.rejectWaiters(c.Name, session.HasSameHolder, lostError(c.Name))
	}
	if l != nil {
		c.Token = l.Token
		t.unlock(l, true)
	}
	t.replyAfterUnlock(c.Name, c.Token, Reply{Req: c.Req})
	return nil
}

// unlock ends the current grant, and grants the lock to the next waiter.
func (t *Table) unlock(l *lock, forced bool) {
	t.appendRecord(Record{Grant: Grant{Name: l.Name, Token: l.Token}, Unlock: true, Forced: forced})
	t.pendingUnlocks[l.Name] = append(t.pendingUnlocks[l.Name], pendingUnlock{token: l.Token})
	for _, c := range l.holderCalls {
		t.replyAfterUnlock(l.Name, l.Token, Reply{Req: c.req, Err: lostError(l.Name)})
	}
	t.unlinkTransaction(l.Grant)
	if t.heldByClient[l.Principal]--; t.heldByClient[l.Principal] == 0 {
		delete(t.heldByClient, l.Principal)
	}
	*l = lock{Grant: Grant{Name: l.Name}, queue: l.queue, timer: l.timer}
	t.grantNext(l)
}

// pendingUnlock is an UNLOCK record that is not durable. A restart would give the lock back to its
// holder, so the replies that report a loss or a release wait here (rule L6 in doc.go).
type pendingUnlock struct {
	token   uint64
	replies []Reply
}

// replyAfterUnlock sends a reply that reports the end of a grant, once UNLOCK is durable or log
// ownership is proven (rules L5 and L6 in doc.go).
func (t *Table) replyAfterUnlock(name string, token uint64, r Reply) {
	if !t.deferUntilUnlock(name, token, r) {
		t.replyAfterProof(r)
	}
}

// deferUntilUnlock defers r until the UNLOCK of the token is durable, and reports whether one was
// pending. Token 0 matches every grant of the name. The reply for token 0 also needs proof of
// ownership, because a later owner of the log may have granted the lock to the session again.
func (t *Table) deferUntilUnlock(name string, token uint64, r Reply) bool {
	r.NeedsProof = token == 0
	all := t.pendingUnlocks[name]
	for i := len(all) - 1; i >= 0; i-- {
		if token == 0 || all[i].token == token {
			all[i].replies = append(all[i].replies, r)
			return true
		}
	}
	return false
}

func (t *Table) onUnlockDurable(name string) {
	all := t.pendingUnlocks[name]
	if t.pendingUnlocks[name] = all[1:]; len(all) == 1 {
		delete(t.pendingUnlocks, name)
	}
	t.ready.Replies = append(t.ready.Replies, all[0].replies...)
}

func (t *Table) dropDeferredReply(name string, req ReqID) {
	all := t.pendingUnlocks[name]
	for i := range all {
		all[i].replies = slices.DeleteFunc(all[i].replies, func(r Reply) bool {
			return r.Req == req
		})
	}
}
