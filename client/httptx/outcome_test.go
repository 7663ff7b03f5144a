//go:build integration || soak

package httptx

import (
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"errors"
	"net/http"
	"slices"
	"strings"
	"testing"
)

// frame is one of a body.
func frame(flags byte, content string) string {
	head := binary.BigEndian.AppendUint32([]byte{flags}, uint32(len(content)))
	return string(head) + content
}

func zipped(t *testing.T, text string) string {
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	_, err := w.Write([]byte(text))
	if err = errors.Join(err, w.Close()); err != nil {
		t.Fatal(err)
	}
	return b.String()
}

func TestOutcome(t *testing.T) {
	const (
		grpc = "application/grpc+proto"
		web  = "application/grpc-web+proto"
		many = "application/connect+json; charset=utf-8"
		fine = "grpc-status: 0\r\n"
		bad  = "grpc-status: 9\r\ngrpc-message: 100%25\r\n"

		notFound = "was not found"
	)
	huge := strings.Repeat("x", maxBuffered)
	status := func(key, value string) http.Header { return http.Header{key: {value}} }
	for _, tc := range []struct {
		name, kind, body string
		fields           http.Header
		// outcome is in the error, if there is one. No says that the service has refused.
		outcome string
		no      bool
	}{
		{name: "gRPC", kind: grpc, fields: status("Grpc-Status", "0")},
		{"gRPC, an error", grpc, "", status("Trailer:Grpc-Status", "9"), `"9"`, true},
		{"gRPC, nothing", grpc, "", nil, "has no Grpc-Status", false},
		{name: "web", kind: web, body: frame(0, "x") + frame(0x80, fine)},
		{"web, an error", web, frame(0, "") + frame(0x80, bad), nil, "100%", true},
		{"web, an error at once", web, "", status("Grpc-Status", "9"), `"9"`, true},
		{name: "web, compressed", kind: web, body: frame(0x81, zipped(t, fine))},
		{"web, compressed error", web, frame(0x81, zipped(t, bad)), nil, "100%", true},
		{"web, damaged", web, frame(0x81, bad), nil, "gzip", false},
		{"web, no end", web, frame(0, "x"), nil, notFound, false},
		{"web, half an end", web, frame(0x80, fine)[:9], nil, notFound, false},
		{"web, half a head", web, frame(0x80, fine) + "x", nil, notFound, false},
		{"web, more behind the end", web, frame(0x80, fine) + frame(0, "x"), nil, notFound, false},
		{"web, no status", web, frame(0x80, "a: b\r\n"), nil, "has no Grpc-Status", false},
		{"web, no fields", web, frame(0x80, "x"), nil, "cannot be read", false},
		{"web, as text", "application/grpc-web-text", "gAAAABBncnBjLXN0YXR1czogMA0K", nil,
			notFound, false},
		{"web, too long", web, frame(0x80, fine+"a: "+huge), nil, "at most", false},
		{"web, too long unzipped", web, frame(0x81, zipped(t, fine+"a: "+huge)), nil, "at most",
			false},
		{name: "stream", kind: many, body: frame(0, "{}") + frame(2, "{}")},
		{name: "stream, compressed", kind: many, body: frame(3, zipped(t, `{"metadata":{}}`))},
		{"stream, an error", many, frame(2, `{"error":{"code":"aborted","message":"no"}}`), nil,
			"aborted: no", true},
		{"stream, an empty error", many, frame(2, `{"error":{}}`), nil, "with an error", true},
		{"stream, no JSON", many, frame(2, "x"), nil, "cannot be read", false},
	} {
		for _, piece := range []int{1, len(tc.body) + 1} {
			o := newOutcomeParser(http.Header{"Content-Type": {tc.kind}, "Grpc-Encoding": {"gzip"},
				"Connect-Content-Encoding": {"gzip"}})
			for b := range slices.Chunk([]byte(tc.body), piece) {
				o.parseChunk(b)
			}
			err := o.callError(http.Header{}, tc.fields)
			if (err == nil) != (tc.outcome == "") || errors.Is(err, errRPCFailed) != tc.no ||
				err != nil && !strings.Contains(err.Error(), tc.outcome) {
				t.Errorf("%s, in pieces of %d: %v", tc.name, piece, err)
			}
		}
	}
}

func TestOutcomeInAnotherEncoding(t *testing.T) {
	o := newOutcomeParser(http.Header{"Content-Type": {"application/connect+proto"},
		"Connect-Content-Encoding": {"zstd"}})
	o.parseChunk([]byte(frame(3, "x")))
	if err := o.callError(); err == nil || !strings.Contains(err.Error(), `"zstd"`) {
		t.Error(err)
	}
	for _, kind := range []string{"", "text/html", "application/json", "application/proto"} {
		if o := newOutcomeParser(http.Header{"Content-Type": {kind}}); o != nil {
			t.Errorf("%q has one of %s", kind, o.contentType)
		}
	}
}
