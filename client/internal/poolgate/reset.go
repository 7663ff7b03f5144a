package poolgate

// Reset records that the transaction releases its connections, and will request them again.
func (u *User) Reset() {
	u.gate.update(func() {
		for _, r := range u.requests {
			r.advanceLocked(removed)
		}
		u.requests = nil
	})
}
