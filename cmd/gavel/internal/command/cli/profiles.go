package cli

// The servers of the binary offer profiles: see serve.NewHandler.
import _ "net/http/pprof"
