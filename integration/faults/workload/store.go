package workload

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strconv"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/gavel-tx/gavel/internal/wire"
	"github.com/gavel-tx/gavel/participant/kv"
	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/proto/wire/transport"
	"github.com/gavel-tx/gavel/txn"
)

// BalanceKey has the difference between an account's balance and rig.Balance.
func BalanceKey(account int) string { return fmt.Sprint("account/", account) }

// AmountKey has the amount of a transfer.
func AmountKey(n int64) string { return fmt.Sprint("ledger/", n) }

// CountKey has how often a transfer was applied.
func CountKey(n int64) string { return fmt.Sprint("count/", n) }

// Store is a connection to gavel participant --kv.
type Store struct {
	io.Closer
	data gavelv1.KvServiceClient
}

// DialStore connects to a HOST:PORT.
func DialStore(target string) (*Store, error) {
	conn, err := grpc.NewClient(target, transport.DialOptions(insecure.NewCredentials())...)
	return &Store{conn, gavelv1.NewKvServiceClient(conn)}, err
}

// ReadNumbers returns the committed values of the keys that exist.
func (s *Store) ReadNumbers(ctx context.Context, keys []string) (map[string]int64, error) {
	const keysPerCall = 200
	numbers := map[string]int64{}
	for chunk := range slices.Chunk(keys, keysPerCall) {
		request := &gavelv1.GetRequest{}
		for _, key := range chunk {
			request.Keys = append(request.Keys, []byte(key))
		}
		response, err := s.data.Get(ctx, request, grpc.WaitForReady(true))
		for _, e := range response.GetEntries() {
			if err == nil && e.GetFound() {
				numbers[string(e.GetKey())], err = strconv.ParseInt(string(e.GetValue()), 10, 64)
			}
		}
		if err != nil {
			return nil, err
		}
	}
	return numbers, nil
}

// Apply implements kvtx.Store.
func (s *Store) Apply(
	ctx context.Context, name txn.Name, sequence uint64, ops []kv.Op,
) ([]kv.Entry, error) {
	r := &gavelv1.ApplyRequest{PreparedName: name.String(), Sequence: sequence}
	for _, op := range ops {
		r.Operations = append(r.Operations, encodeOp(op))
	}
	a, err := s.data.Apply(ctx, r)
	if err != nil {
		return nil, wire.ParticipantError(err)
	}
	entries := make([]kv.Entry, len(a.GetEntries()))
	for i, e := range a.GetEntries() {
		entries[i] = kv.Entry{Key: e.GetKey(), Value: e.GetValue(), Found: e.GetFound()}
	}
	return entries, nil
}

func encodeOp(op kv.Op) *gavelv1.Operation {
	switch op.Kind {
	case kv.OpPut:
		return &gavelv1.Operation{Kind: &gavelv1.Operation_Put{
			Put: &gavelv1.PutOperation{Key: op.Key, Value: op.Value}}}
	case kv.OpAdd:
		return &gavelv1.Operation{Kind: &gavelv1.Operation_Add{
			Add: &gavelv1.AddOperation{Key: op.Key, Delta: op.Delta, Minimum: op.Minimum}}}
	case kv.OpRead:
		return &gavelv1.Operation{Kind: &gavelv1.Operation_Read{
			Read: &gavelv1.ReadOperation{Key: op.Key}}}
	}
	panic(fmt.Sprintf("unsupported operation %d", op.Kind))
}
