package replica

import (
	"bytes"
	"context"
	"encoding/json"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/common/expfmt"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/coordinator/health"
	"github.com/gavel-tx/gavel/internal/coordinator/rpctable"
	"github.com/gavel-tx/gavel/internal/node"
)

// healthSource is a *metrics.Metrics, or an Observer that embeds one.
type healthSource interface {
	prometheus.Collector
	Health() health.Report
}

// statusServer answers gavel status at the owner.
type statusServer struct {
	observer coordinator.Observer
	api      rpctable.Table
}

// serveRead implements node.ReadMethod.
func (s statusServer) serveRead(_ any, stream grpc.ServerStream) error {
	var request node.ReadRequest
	if err := receiveJSON(stream, &request); err != nil {
		return err
	}
	body, err := s.read(stream.Context(), request)
	if err != nil {
		return err
	}
	return stream.SendMsg(wrapperspb.Bytes(body))
}

func (s statusServer) read(ctx context.Context, r node.ReadRequest) ([]byte, error) {
	source, ok := s.observer.(healthSource)
	m := s.api[r.Path]
	switch {
	case !ok:
		return nil, status.Error(codes.FailedPrecondition, "the program's Coordinator.Observer "+
			"must be nil, or embed a *metrics.Metrics")
	case r.Path == "/metrics":
		return formatMetrics(source)
	case r.Path == "/statusz":
		return json.Marshal(source.Health())
	case m.Unary == nil:
		return nil, status.Errorf(codes.NotFound, "replicas do not serve %.100q", r.Path)
	}
	decode := func(into any) error { return protojson.Unmarshal(r.Body, into.(proto.Message)) }
	response, err := m.Unary(m.Service, ctx, decode, nil)
	if err != nil {
		return nil, err
	}
	return protojson.Marshal(response.(proto.Message))
}

func formatMetrics(c prometheus.Collector) ([]byte, error) {
	registry := prometheus.NewRegistry()
	if err := registry.Register(c); err != nil {
		return nil, err
	}
	families, err := registry.Gather()
	if err != nil {
		return nil, err
	}
	var text bytes.Buffer
	for _, family := range families {
		if _, err := expfmt.MetricFamilyToText(&text, family); err != nil {
			return nil, err
		}
	}
	return text.Bytes(), nil
}
