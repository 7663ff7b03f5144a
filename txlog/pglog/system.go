package pglog

// System returns the system identifier of the server that the client last connected to, or 0 before
// the first connection. It does not block. Use it as witness.Config.LogServer: a process reads the
// log before it asks a witness, so the identifier is known by then.
func (c *Client) System() uint64 { return uint64(c.connector.system.Load()) }
