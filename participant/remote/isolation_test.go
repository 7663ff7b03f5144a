package remote

import (
	"context"
	"errors"
	"reflect"
	"slices"
	"testing"

	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

type fakeIsolator struct {
	*fake
	closed chan txn.SnapshotLevel
}

func (fakeIsolator) ValidateMarks(_ context.Context, marks []string) (valid []bool, _ error) {
	for _, mark := range marks {
		valid = append(valid, mark == "good")
	}
	return valid, nil
}

func (i fakeIsolator) OpenExporter(
	_ context.Context, level txn.SnapshotLevel,
) (participant.Exporter, error) {
	return fakeExporter(func() { i.closed <- level }), nil
}

// fakeExporter is called by its Close.
type fakeExporter func()

func (fakeExporter) Export(context.Context) (participant.Export, error) {
	return participant.Export{ExportedSnapshot: txn.ExportedSnapshot{Name: "3-1", Text: "5:9:7"},
		Snapshot: txn.Snapshot{Identity: txn.Identity{System: 1, Database: 2}, Timeline: 3, Min: 5,
			Max: 9, Running: []uint64{7}}, Prepared: []txn.Name{txn.NameOf(ids(1)[0], 1)}}, nil
}

func (fakeExporter) Changed(context.Context) (bool, error) { return true, nil }

func (e fakeExporter) Close() { e() }

func TestSidecarValidatesAndExports(t *testing.T) {
	closed := make(chan txn.SnapshotLevel, 1)
	c, _ := over(t, fakeIsolator{&fake{}, closed})
	valid, err := c.ValidateMarks(t.Context(), []string{"bad", "good"})
	if err != nil || !slices.Equal(valid, []bool{false, true}) {
		t.Errorf("results %v: %v", valid, err)
	}
	opening, cancel := context.WithCancel(t.Context())
	e, err := c.OpenExporter(opening, txn.SnapshotStrict)
	if cancel(); err != nil {
		t.Fatal(err)
	}
	want, _ := fakeExporter(nil).Export(t.Context())
	if got, err := e.Export(t.Context()); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("export %+v: %v", got, err)
	}
	if changed, err := e.Changed(t.Context()); !changed || err != nil {
		t.Errorf("changed %t: %v", changed, err)
	}
	if e.Close(); <-closed != txn.SnapshotStrict {
		t.Error("the exporter has another level")
	}
}

func TestIsolationIsUnsupportedWithoutIsolator(t *testing.T) {
	c, _ := over(t, &fake{})
	_, validateErr := c.ValidateMarks(t.Context(), nil)
	_, openErr := c.OpenExporter(t.Context(), txn.SnapshotStrict)
	for _, err := range []error{validateErr, openErr} {
		if !errors.Is(err, errors.ErrUnsupported) {
			t.Error(err)
		}
	}
}
