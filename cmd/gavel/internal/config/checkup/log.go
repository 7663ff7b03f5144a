package checkup

import (
	"context"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/logstore"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txlog/vfs"
)

// CheckLog reads a log as a start would, without its lock. The text names a directory or a shared
// place.
func CheckLog(ctx context.Context, io ui.IO, text string) []Finding {
	if logstore.InEtcd(text) {
		return checkEtcdLog(ctx, io, text)
	}
	if logstore.InPostgres(text) {
		return checkPostgresLog(ctx, io, text)
	}
	info, err := txlog.Stat(vfs.OS(), text)
	if err == nil && info.Copy {
		err = &txlog.CopyError{Dir: text}
	}
	if err != nil {
		return []Finding{FromError("log", exit.WrapLogError(text, err))}
	}
	found := append([]Finding{OK("log", "id %s, epoch %d, %s", info.ID, info.Epoch,
		ui.FormatSize(info.Bytes))}, CheckCopyOnWrite(text)...)
	left, err := vfs.Free(text)
	if err != nil {
		return append(found, Warn("log", "", "%v", err))
	}
	return append(found, CheckDiskSpace(text, info, left)...)
}

// checkSharedLog reads a log in PostgreSQL or etcd.
func checkSharedLog(ctx context.Context, s *logstore.Shared, text string) Finding {
	tip, err := s.Check(ctx)
	if err != nil {
		return logErrorFinding("log", text, err)
	}
	info, err := s.Read(ctx, nil)
	if err == nil && info.Copy {
		err = s.ExplainCopy(ctx)
	}
	if err != nil {
		return logErrorFinding("log", text, err)
	}
	owner := "not in use"
	if tip.Working {
		owner = "in use by " + tip.Address
	}
	return OK("log", "id %s, epoch %d, %s, %s", info.ID, info.Epoch, ui.FormatSize(info.Bytes),
		owner)
}

// VerifyLog reads every byte of a log in a directory, as `gavel log verify` does. A coordinator may
// use the log meanwhile.
func VerifyLog(io ui.IO, dir string) []Finding {
	bar := io.NewBar("Reading log", ui.Bytes, 0)
	defer bar.Done()
	rep, err := txlog.Verify(vfs.OS(), dir, bar.Set)
	keys := rep.Faults
	if err == nil && len(rep.Faults) == 0 {
		keys, err = coordinator.VerifyKeys(vfs.OS(), dir, bar.Set)
	}
	switch {
	case err != nil:
		return []Finding{FromError("log", exit.WrapLogError(dir, err))}
	case len(rep.Faults) > 0:
		return []Finding{FromError("log", exit.WrapLogError(dir, rep.Faults[0]))}
	case len(keys) > 0:
		return []Finding{Fail("log", "gavel log verify "+exit.QuotePlace(dir)+"  # names all "+
			"damage; restore the file from a copy of the directory",
			"idempotency keys are damaged, so transactions "+
				"with a key are refused: %v", keys[0])}
	}
	if len(rep.Past) > 0 {
		return []Finding{Warn("log", "gavel log verify "+exit.QuotePlace(dir),
			"old records are damaged, which only `gavel recover "+
				"--restored` reads: %v", rep.Past[0])}
	}
	return []Finding{OK("log", "%d records verified, %s", rep.Info.Records,
		ui.FormatSize(rep.Checked))}
}

// formatMoveCommand leaves the destination to the operator.
func formatMoveCommand(from string) string {
	return "gavel log move " + exit.QuotePlace(from) + " env:NEW_LOG_URL"
}
