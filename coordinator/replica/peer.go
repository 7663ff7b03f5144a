package replica

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/gavel-tx/gavel/proto/wire/transport"
)

// The methods that replicas call on each other. They affect only which replica tries to take the
// log, and the log's fence makes any such choice safe.
const (
	// identifyMethod returns peer.ID. Every replica serves it.
	identifyMethod = "/gavel.replica.Peer/Identify"
	// joinMethod receives a peer, and sends an assignment every heartbeatInterval.
	joinMethod = "/gavel.replica.Peer/Join"
	// drainMethod returns when the owner has drained. The caller then takes the log.
	drainMethod = "/gavel.replica.Peer/Drain"

	heartbeatInterval = 500 * time.Millisecond
)

// peer describes a replica to the owner.
type peer struct {
	// ID is random. It detects an address that leads to another replica, as loopback does.
	ID        string   `json:"id"`
	Address   string   `json:"address"`
	Resources []string `json:"resources,omitempty"`
	// Started orders the replicas. Clock skew only changes which replicas are candidates.
	Started time.Time `json:"started"`
}

// assignment is the role that the owner gives to a replica.
type assignment struct {
	// IsFollower is set if the replica should leave the next election to the candidates.
	IsFollower bool `json:"follower,omitempty"`
	// DialError is why the owner cannot reach the replica, or empty.
	DialError string `json:"dial_error,omitempty"`
}

// notifier passes messages through the log's server. The KV of package pglog implements it.
type notifier interface {
	// Notify sends a payload to the current listeners. The payload may be lost.
	Notify(ctx context.Context, channel, payload string) error
	// Notifications returns the distinct payloads since the previous call.
	Notifications(ctx context.Context, channel string) ([]string, error)
}

// hasMoreThan reports whether the peer has all of these resources and at least one more.
func (p peer) hasMoreThan(resources []string) bool {
	return len(p.Resources) > len(resources) && len(subtract(resources, p.Resources)) == 0
}

func subtract(names, others []string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		return slices.Contains(others, name)
	})
}

// checkAddress returns an error unless a new connection to the peer's address reaches the peer.
func (p peer) checkAddress(ctx context.Context, creds credentials.TransportCredentials) error {
	conn, err := grpc.NewClient(transport.Endpoint(p.Address), transport.DialOptions(creds)...)
	if err != nil {
		return err
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	var id wrapperspb.StringValue
	if err := conn.Invoke(ctx, identifyMethod, &emptypb.Empty{}, &id); err != nil {
		return errors.New(transport.Reason(status.Convert(err).Message()))
	}
	if id.GetValue() != p.ID {
		return errors.New("another replica answers there")
	}
	return nil
}

func sendJSON(stream interface{ SendMsg(any) error }, message any) error {
	data, err := json.Marshal(message)
	if err != nil {
		return err
	}
	return stream.SendMsg(wrapperspb.Bytes(data))
}

func receiveJSON(stream interface{ RecvMsg(any) error }, message any) error {
	var data wrapperspb.BytesValue
	if err := stream.RecvMsg(&data); err != nil {
		return err
	}
	return json.Unmarshal(data.GetValue(), message)
}
