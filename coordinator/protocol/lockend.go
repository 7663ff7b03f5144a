package protocol

import "slices"

// ending is an UNLOCK record on its way to the disk. Until it is durable, a restart gives the lock
// back to its holder, so the replies that it is lost or released wait here (L6).
type ending struct {
	token   uint64
	replies []endReply
}

// endReply waits for an ending. If its request named no token, the record does not prove it: the
// session may have the lock again from a later owner of the log.
type endReply struct {
	Reply

	proven bool
}

// awaitsUnlock keeps r until the end of the grant with this token is durable, and reports whether
// it had to. A token of 0 stands for every grant of the name.
func (m *Machine) awaitsUnlock(name string, token uint64, r Reply) bool {
	all := m.locks.endings[name]
	for i := len(all) - 1; i >= 0; i-- {
		if token == 0 || all[i].token == token {
			all[i].replies = append(all[i].replies, endReply{r, token != 0})
			return true
		}
	}
	return false
}

// replyEnded gives a reply which says that a grant has ended.
func (m *Machine) replyEnded(name string, token uint64, r Reply) {
	if !m.awaitsUnlock(name, token, r) {
		m.prove(r)
	}
}

// unlockDurable gives the replies that have waited for r, which is the oldest ending of its name.
func (m *Machine) unlockDurable(r UnlockRecord) {
	all := m.locks.endings[r.Name]
	if m.locks.endings[r.Name] = all[1:]; len(all) == 1 {
		delete(m.locks.endings, r.Name)
	}
	for _, w := range all[0].replies {
		if w.proven {
			m.reply(w.Reply)
		} else {
			m.prove(w.Reply)
		}
	}
}

// leaveEndings forgets a caller that has gone away.
func (m *Machine) leaveEndings(e LockCall) {
	all := m.locks.endings[e.Request.Name]
	for i := range all {
		all[i].replies = slices.DeleteFunc(all[i].replies, func(w endReply) bool {
			return w.Req == e.Req
		})
	}
}
