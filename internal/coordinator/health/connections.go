package health

// checkConnections reports each server that may run out of connections.
func (e *evaluation) checkConnections() {
	isReported := map[string]bool{}
	for _, r := range e.Resources {
		if !r.Up || r.ConnectionShortage == "" || isReported[r.Server] {
			continue
		}
		isReported[r.Server] = true
		i := Incident{Alert: Connections, State: Warning, Command: e.databaseCommand("doctor")}
		for _, other := range e.Resources {
			if other.Server == r.Server {
				i.addResource(other.Name)
			}
		}
		e.addIncident(i, unknownAge, "The server of "+formatNames(i.Resources)+" "+
			r.ConnectionShortage, dataSafe+", but new connections may be refused")
	}
}
