// Package txlog is the coordinator's write-ahead log. It stores opaque records, survives any crash
// of the process or the machine, and detects when the disk has lost or changed durable data.
//
// # The problem
//
// A commit is decided when its record is durable. If that record were lost, the transaction's
// branches would be rolled back, because a missing record means abort. So this log has two duties
// that most logs do not have. A record that was reported as durable is present after any crash. And
// a damaged log is never mistaken for a shorter log: bytes that no crash can explain are reported
// with their location, and the log does not open.
//
// # How it works
//
//	Append ──▶ frame being filled ──▶ flusher ──▶ write, fdatasync ──▶ OnPersisted(index, LSN)
//	           (the next group)       one frame in flight
//
//	segment   │header│frame│frame│frame│ … │seal│   zeros        one of many, 64 MiB each
//	frame     │64-byte head│records … ┆stamp records … ┆stamp … padding│   multiple of 512 bytes
//	snapshot  │header│chunk│chunk│ … │trailer│                   replaces the log below its LSN
//
// A frame is one group commit. It is written, made durable and replayed as a whole. While its sync
// runs, the next frame gathers records, so the speed of the disk sets the size of the groups, and a
// forced record never waits for a timer. Segments are filled with zeros before use. So a sync
// normally writes data and no metadata, and the zero sectors of a frame that a crash cut off
// distinguish it from a frame that was damaged later. DESIGN.md in this directory describes every
// byte and every crash.
//
// # The caller's duties
//
//   - Act on a record only after OnPersisted has reported its index.
//   - After [ErrFailed], treat unreported records as neither written nor absent: exit, and open the
//     log again. Never retry a failed sync (Rebello et al., "Can Applications Recover from fsync
//     Failures?", USENIX ATC 2020).
//   - Accept no new work while [Log.Room] is false.
//   - Call [Log.Snapshot] regularly: it limits the time that Open takes, and frees segments.
//
// # Usage
//
//	log, err := txlog.Open(txlog.Options{
//		Dir:         dir,
//		Replay:      func(e txlog.Entry) error { return state.Apply(e) },
//		OnPersisted: func(p txlog.Persisted) { loop.Persisted(p) },
//		OnFailed:    func(err error) { loop.Stop(err) },
//	})
//	index, err := log.Append(records, true)
//
// # Simulation
//
// With [Options].Driven the log starts no goroutine and reads no clock except Options.Now. The
// caller runs [Log.Step] and [Log.Tend], which do what the goroutines would do. On files in memory,
// a run is then determined by its seed, byte by byte. A [Source] with Still reads such a log
// without waiting for a running write.
//
// # Owners
//
// Only one process at a time can have a log open, which a file lock enforces. Each Open starts an
// epoch, numbered one higher than the previous epoch and durable before Open returns. [Read],
// [Verify], [Stat] and [Dump] take no lock and change nothing; they can run while the log is in
// use. A copy of a log's directory is detected, and can only be read.
//
// The rule that distinguishes a torn write from corruption comes from Alagappan et al.,
// "Protocol-Aware Recovery for Consensus-Based Storage" (FAST 2018), made stricter by zeroed space.
// Presumed abort is described in section 3 of Mohan, Lindsay and Obermarck, "Transaction Management
// in the R* Distributed Database Management System" (TODS 1986).
package txlog
