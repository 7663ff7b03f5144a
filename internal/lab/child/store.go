package child

import (
	"context"
	"errors"
	"path/filepath"
	"strconv"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/gavel-tx/gavel/client/kvtx"
	"github.com/gavel-tx/gavel/participant/kv"
	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/txn"
)

// Store is `gavel participant --kv`, with the connection that an application has to it.
type Store struct {
	Process
	// DB runs operations in transactions.
	DB *kvtx.DB

	conn *grpc.ClientConn
	data gavelv1.KvServiceClient
}

// NewStore returns a store that is not started yet. Its data and its journal are below dir.
func NewStore(binary, dir, name string) *Store {
	s := &Store{Process: Process{Binary: binary, Journal: filepath.Join(dir, name+".journal"),
		Args: []string{"participant", "--name", name, "--kv", filepath.Join(dir, name)}}}
	s.DB = kvtx.New(name, s)
	return s
}

// Open launches the process and connects to it. After a kill, it launches the process again at the
// same addresses.
func (s *Store) Open(ctx context.Context) (err error) {
	if err := s.Launch(ctx); err != nil {
		return err
	}
	if s.conn != nil {
		s.conn.ResetConnectBackoff()
		return nil
	}
	s.conn, err = grpc.NewClient(s.GRPC, grpc.WithTransportCredentials(insecure.NewCredentials()))
	s.data = gavelv1.NewKvServiceClient(s.conn)
	return err
}

// Disconnect closes the connection, if there is one. The process keeps running.
func (s *Store) Disconnect() error {
	if s.conn == nil {
		return nil
	}
	return s.conn.Close()
}

// URL is the address for a coordinator's --resource.
func (s *Store) URL() string { return "grpc://" + s.GRPC }

// applyTimeout bounds one call, which holds no lock that others would wait for.
const applyTimeout = 5 * time.Second

// Apply implements kvtx.Store for Put and Add.
func (s *Store) Apply(
	ctx context.Context, name txn.Name, sequence uint64, ops []kv.Op,
) ([]kv.Entry, error) {
	ctx, cancel := context.WithTimeout(ctx, applyTimeout)
	defer cancel()
	r := &gavelv1.ApplyRequest{PreparedName: name.String(), Sequence: sequence}
	for _, op := range ops {
		var o gavelv1.Operation
		switch op.Kind {
		case kv.OpPut:
			o.Kind = &gavelv1.Operation_Put{
				Put: &gavelv1.PutOperation{Key: op.Key, Value: op.Value}}
		case kv.OpAdd:
			o.Kind = &gavelv1.Operation_Add{
				Add: &gavelv1.AddOperation{Key: op.Key, Delta: op.Delta, Minimum: op.Minimum}}
		default:
			return nil, errors.New("child: an operation must be one of Put, Add")
		}
		r.Operations = append(r.Operations, &o)
	}
	a, err := s.data.Apply(ctx, r)
	var entries []kv.Entry
	for _, e := range a.GetEntries() {
		entries = append(entries,
			kv.Entry{Key: e.GetKey(), Value: e.GetValue(), Found: e.GetFound()})
	}
	return entries, err
}

// ReadNumber returns the committed value of a key that holds a decimal number.
func (s *Store) ReadNumber(ctx context.Context, key string) (n int64, found bool, err error) {
	answer, err := s.data.Get(ctx, &gavelv1.GetRequest{Keys: [][]byte{[]byte(key)}})
	if err != nil {
		return 0, false, err
	}
	e := answer.GetEntries()[0]
	if !e.GetFound() {
		return 0, false, nil
	}
	n, err = strconv.ParseInt(string(e.GetValue()), 10, 64)
	return n, true, err
}
