package participant

import "fmt"

// IdleConnections is the number of connections that a coordinator keeps to each SQL database. One
// holds the resolver lock, and one lists and finishes branches.
const IdleConnections = 2

// warnConnectionsPercent is the usage at which a server is about to refuse connections.
const warnConnectionsPercent = 90

// Connections describes the connections of a database server. A zero field is unknown.
type Connections struct {
	// Server is equal for the databases of one server, until the server restarts.
	Server string
	// Limit is how many connections the server accepts from ordinary roles. Used counts the
	// connections of all programs.
	Used, Limit int
	// Needed is how many connections this process keeps to the server while it is idle.
	Needed int
	// Budget is the limit that the user has set for this process.
	Budget int
}

// Shortage describes why connections may run out, or returns "". The text follows "the server".
func (c Connections) Shortage() string {
	switch {
	case c.Limit == 0:
	case 100*c.Used >= warnConnectionsPercent*c.Limit:
		return fmt.Sprintf("has %d of its %d connections in use", c.Used, c.Limit)
	case c.Budget > 0 && c.Needed > c.Budget:
		return fmt.Sprintf("needs %d connections for gavel, and gavel_max_connections is %d",
			c.Needed, c.Budget)
	case c.Budget == 0 && 2*c.Needed > c.Limit, c.Needed >= c.Limit:
		return fmt.Sprintf("needs %d of its %d connections for gavel", c.Needed, c.Limit)
	}
	return ""
}
