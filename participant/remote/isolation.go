package remote

import (
	"context"
	"errors"
	"fmt"
	"io"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/gavel-tx/gavel/internal/wire"
	"github.com/gavel-tx/gavel/participant"
	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/txn"
)

var _ participant.Isolator = (*Client)(nil)

// useIsolator calls f with the named resource, and returns a gRPC status.
func (s *Server) useIsolator(resource string, f func(participant.Isolator) error) error {
	if err := s.checkName(resource); err != nil {
		return wire.Status(err)
	}
	err := errors.ErrUnsupported
	if isolator, ok := s.resource.(participant.Isolator); ok {
		err = f(isolator)
	}
	switch {
	case err == nil:
		return nil
	case errors.Is(err, errors.ErrUnsupported):
		return status.Error(codes.Unimplemented, err.Error())
	}
	return wire.Status(err)
}

// ValidateMarks implements the service.
func (s *Server) ValidateMarks(
	ctx context.Context, r *gavelv1.ValidateMarksRequest,
) (*gavelv1.ValidateMarksResponse, error) {
	response := &gavelv1.ValidateMarksResponse{}
	return response, s.useIsolator(r.GetResource(), func(i participant.Isolator) (err error) {
		response.Valid, err = i.ValidateMarks(ctx, r.GetMarks())
		return err
	})
}

// ValidateMarks implements participant.Isolator.
func (c *Client) ValidateMarks(ctx context.Context, marks []string) ([]bool, error) {
	response, err := c.service.ValidateMarks(ctx,
		&gavelv1.ValidateMarksRequest{Resource: c.resource, Marks: marks})
	if n := len(response.GetValid()); err == nil && n != len(marks) {
		return nil, invalidResponse("validate", fmt.Errorf("%d of %d results", n, len(marks)))
	}
	return response.GetValid(), optionalCallError("validate", err)
}

// ExportSnapshots implements the service.
func (s *Server) ExportSnapshots(stream gavelv1.ParticipantService_ExportSnapshotsServer) error {
	first, err := stream.Recv()
	if err != nil {
		return err
	}
	return s.useIsolator(first.GetResource(), func(i participant.Isolator) error {
		exporter, err := i.OpenExporter(stream.Context(), txn.SnapshotLevel(first.GetLevel()))
		if err != nil {
			return err
		}
		defer exporter.Close()
		for response := (&gavelv1.ExportSnapshotsResponse{}); err == nil; {
			if err = stream.Send(response); err == nil {
				response, err = serveExportRequest(stream, exporter)
			}
		}
		if err == io.EOF { // A wrapped EOF comes from the database.
			return nil
		}
		return err
	})
}

func serveExportRequest(
	stream gavelv1.ParticipantService_ExportSnapshotsServer, exporter participant.Exporter,
) (*gavelv1.ExportSnapshotsResponse, error) {
	request, err := stream.Recv()
	if err != nil {
		return nil, err
	}
	if request.GetCheckChanges() {
		changed, err := exporter.Changed(stream.Context())
		return &gavelv1.ExportSnapshotsResponse{Changed: changed}, err
	}
	e, err := exporter.Export(stream.Context())
	response := &gavelv1.ExportSnapshotsResponse{Name: e.Name, Text: e.Text,
		Identity: wire.EncodeIdentity(e.Snapshot.Identity), Timeline: e.Snapshot.Timeline,
		Min: e.Snapshot.Min, Max: e.Snapshot.Max, Running: e.Snapshot.Running}
	for _, name := range e.Prepared {
		response.PreparedNames = append(response.PreparedNames, name.String())
	}
	return response, err
}

// remoteExporter implements participant.Exporter with one stream.
type remoteExporter struct {
	stream gavelv1.ParticipantService_ExportSnapshotsClient
	cancel context.CancelFunc
}

// OpenExporter implements participant.Isolator.
func (c *Client) OpenExporter(
	ctx context.Context, level txn.SnapshotLevel,
) (participant.Exporter, error) {
	streamCtx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer context.AfterFunc(ctx, cancel)()
	stream, err := c.service.ExportSnapshots(streamCtx)
	e := remoteExporter{stream, cancel}
	if err = optionalCallError("export a snapshot", err); err == nil {
		_, err = e.sendRequest(ctx, &gavelv1.ExportSnapshotsRequest{Resource: c.resource,
			Level: gavelv1.SnapshotLevel(level)})
	}
	if err != nil {
		cancel()
		return nil, err
	}
	return e, nil
}

func (e remoteExporter) sendRequest(
	ctx context.Context, r *gavelv1.ExportSnapshotsRequest,
) (response *gavelv1.ExportSnapshotsResponse, err error) {
	defer context.AfterFunc(ctx, e.cancel)()
	// After EOF, Recv returns the status of the stream.
	if err = e.stream.Send(r); err == nil || errors.Is(err, io.EOF) {
		response, err = e.stream.Recv()
	}
	return response, optionalCallError("export a snapshot", err)
}

// Export implements participant.Exporter.
func (e remoteExporter) Export(ctx context.Context) (export participant.Export, err error) {
	r, err := e.sendRequest(ctx, &gavelv1.ExportSnapshotsRequest{})
	if err != nil {
		return export, err
	}
	export.Name, export.Text = r.GetName(), r.GetText()
	export.Snapshot = txn.Snapshot{Identity: wire.DecodeIdentity(r.GetIdentity()),
		Timeline: r.GetTimeline(), Min: r.GetMin(), Max: r.GetMax(), Running: r.GetRunning()}
	export.Prepared, err = decodeNames(r.GetPreparedNames(), participant.MaxListed)
	return export, err
}

// Changed implements participant.Exporter.
func (e remoteExporter) Changed(ctx context.Context) (bool, error) {
	r, err := e.sendRequest(ctx, &gavelv1.ExportSnapshotsRequest{CheckChanges: true})
	return r.GetChanged(), err
}

// Close implements participant.Exporter.
func (e remoteExporter) Close() { e.cancel() }
