package record

import (
	"reflect"
	"testing"

	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/txn"
)

func TestHistoryIsReadBackOnlyWhole(t *testing.T) {
	id := txn.Name{Log: 7, Seq: 9, Branch: 1}.ID()
	want := protocol.HistoryRecord{RM: 2, Timeline: 3,
		Committed: []txn.Position{{Timeline: 3, LSN: 1 << 40}},
		Losses: []protocol.Loss{
			{Committed: txn.Position{Timeline: 1, LSN: 900}, Fork: 500, IDs: []txn.ID{id}},
			{Committed: txn.Position{Timeline: 2, LSN: 990}, Unread: "permission denied"}},
		Last: []protocol.CommitAt{{ID: id, At: txn.Position{Timeline: 3, LSN: 1 << 40}}}}
	rec := Encode(nil, want)
	if got, err := Decode(rec); err != nil || !reflect.DeepEqual(got, want) {
		t.Fatalf("got %+v, %v", got, err)
	}
	for len(rec.Data) > 0 {
		rec.Data = rec.Data[:len(rec.Data)-1]
		if got, err := Decode(rec); err == nil {
			t.Fatalf("%d bytes were read as %+v", len(rec.Data), got)
		}
	}
}
