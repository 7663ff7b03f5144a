package wire

import (
	"fmt"

	"github.com/gavel-tx/gavel/participant"
	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/txn"
)

// EncodeLogs writes the other logs at a resource.
func EncodeLogs(l participant.Logs) *gavelv1.ListLogsResponse {
	out := &gavelv1.ListLogsResponse{Arrivals: l.Arrivals}
	for _, o := range l.Others {
		out.Others = append(out.Others, &gavelv1.OtherLog{LogId: o.Log.String(),
			Connected: o.Connected, Prepared: o.Prepared})
	}
	return out
}

// DecodeLogs reads the other logs at a resource. It refuses a log without a valid id.
func DecodeLogs(m *gavelv1.ListLogsResponse) (participant.Logs, error) {
	l := participant.Logs{Arrivals: m.GetArrivals()}
	for _, o := range m.GetOthers() {
		log, err := txn.ParseLogID(o.GetLogId())
		if err != nil {
			return participant.Logs{}, fmt.Errorf("wire: other log: %w", err)
		}
		l.Others = append(l.Others, participant.OtherLog{Log: log, Connected: o.GetConnected(),
			Prepared: o.GetPrepared()})
	}
	return l, nil
}

func encodeForks(forks []txn.Position) (out []*gavelv1.Position) {
	for _, f := range forks {
		out = append(out, EncodePosition(f))
	}
	return out
}

func decodeForks(forks []*gavelv1.Position) (out []txn.Position) {
	for _, f := range forks {
		out = append(out, DecodePosition(f))
	}
	return out
}
