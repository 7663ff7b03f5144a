package dsn

import "os"

// killGroup kills only the leader, because Windows cannot kill a process group.
func killGroup(leader *os.Process) error { return leader.Kill() }
