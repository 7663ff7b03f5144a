package httptx

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/textproto"
	"net/url"
	"strings"
)

// The fields that hold the status of a gRPC call.
const (
	statusField  = "Grpc-Status"
	messageField = "Grpc-Message"
)

// errRPCFailed is wrapped if a response with HTTP status 200 reports an RPC error.
var errRPCFailed = errors.New("the service answered with an error")

// outcomeParser finds the outcome of a call in protocols that always use HTTP status 200:
//
//	Content-Type          where the outcome is
//	application/grpc      in the field Grpc-Status, of the header or the trailer
//	application/grpc-web  there, or in the last frame of the body, which holds such fields
//	application/connect+  in the last frame of the body, which is JSON, with or without "error"
//
// A frame is a byte of flags, a length in four bytes, and the content. The flag 1 marks compressed
// content, and endFlag marks the last frame.
type outcomeParser struct {
	contentType string
	endFlag     byte
	// encoding is how the content of frames is compressed, if it is.
	encoding string
	// head holds an incomplete frame header. remaining counts the content bytes still to come.
	head      []byte
	remaining int64
	// flags and content belong to the current frame. Only the final frame's content is stored.
	flags   byte
	content []byte
}

// newOutcomeParser returns nil if the HTTP status alone determines the outcome.
func newOutcomeParser(h http.Header) *outcomeParser {
	kind, _, _ := strings.Cut(strings.ToLower(h.Get("Content-Type")), ";")
	kind = strings.TrimSpace(kind)
	switch family, _, _ := strings.Cut(kind, "+"); family {
	case "application/grpc":
		return &outcomeParser{contentType: kind}
	case "application/grpc-web", "application/grpc-web-text":
		return &outcomeParser{contentType: kind, endFlag: 0x80, encoding: h.Get("Grpc-Encoding")}
	case "application/connect":
		return &outcomeParser{contentType: kind, endFlag: 0x02,
			encoding: h.Get("Connect-Content-Encoding")}
	}
	return nil
}

// parseChunk consumes the next bytes of the body.
func (o *outcomeParser) parseChunk(b []byte) {
	if o == nil || o.endFlag == 0 {
		return
	}
	for len(b) > 0 {
		if o.remaining == 0 {
			o.head, b = append(o.head, b[0]), b[1:]
			if len(o.head) == 5 {
				o.flags, o.remaining = o.head[0], int64(binary.BigEndian.Uint32(o.head[1:]))
				o.head, o.content = o.head[:0], o.content[:0]
			}
			continue
		}
		n := int(min(o.remaining, int64(len(b))))
		// Keep one byte beyond the limit to detect oversized content.
		if o.flags&o.endFlag != 0 {
			o.content = append(o.content, b[:min(n, maxBuffered+1-len(o.content))]...)
		}
		o.remaining, b = o.remaining-int64(n), b[n:]
	}
}

// callError returns nil if the response reports success, and wraps errRPCFailed if it reports a
// failure. Any other error means that the outcome is missing or unreadable. fields are the header
// and the trailer.
func (o *outcomeParser) callError(fields ...http.Header) error {
	if status := fieldOf(statusField, fields...); status != "" {
		return statusError(status, fieldOf(messageField, fields...))
	}
	if o.endFlag == 0 {
		return fmt.Errorf("the answer is %s and has no %s", o.contentType, statusField)
	}
	if o.remaining > 0 || len(o.head) > 0 || o.flags&o.endFlag == 0 {
		return fmt.Errorf("the answer is %s, and the frame that says how the call ended was not "+
			"found: do not compress or encode the body as a whole", o.contentType)
	}
	content, err := o.decompressFrame()
	if err != nil {
		return fmt.Errorf("the answer is %s, and the frame that says how the call ended cannot be "+
			"read: %w", o.contentType, err)
	}
	if o.endFlag == 0x02 {
		return connectError(content)
	}
	last, err := textproto.NewReader(bufio.NewReader(io.MultiReader(
		bytes.NewReader(content), strings.NewReader("\r\n\r\n")))).ReadMIMEHeader()
	if err == nil && last.Get(statusField) == "" {
		err = errors.New("it has no " + statusField)
	}
	if err != nil {
		return fmt.Errorf("the last frame of the answer cannot be read: %w", err)
	}
	return statusError(last.Get(statusField), last.Get(messageField))
}

// decompressFrame returns the content of the last frame, decompressed.
func (o *outcomeParser) decompressFrame() ([]byte, error) {
	content := o.content
	if o.flags&1 != 0 {
		if o.encoding != "gzip" {
			return nil, fmt.Errorf("content is compressed by %q: use gzip, or do not compress "+
				"short frames", o.encoding)
		}
		unzip, err := gzip.NewReader(bytes.NewReader(content))
		if err == nil {
			content, err = io.ReadAll(io.LimitReader(unzip, maxBuffered+1))
		}
		if err != nil {
			return nil, err
		}
	}
	if len(content) > maxBuffered {
		return nil, fmt.Errorf("content must be at most %d bytes", maxBuffered)
	}
	return content, nil
}

// connectError reads the last frame of the Connect protocol.
func connectError(content []byte) error {
	var end struct {
		Error *struct{ Code, Message string }
	}
	if err := json.Unmarshal(content, &end); err != nil {
		return fmt.Errorf("the last frame of the answer cannot be read: %w", err)
	}
	if end.Error != nil {
		return fmt.Errorf("%w: %s: %s", errRPCFailed, end.Error.Code, end.Error.Message)
	}
	return nil
}

// statusError converts a gRPC status to an error, or to nil for OK.
func statusError(status, message string) error {
	if status == "0" {
		return nil
	}
	if text, err := url.PathUnescape(message); err == nil {
		message = text
	}
	return fmt.Errorf("%w: %s %q: %s", errRPCFailed, statusField, status, message)
}

// fieldOf finds a field, even if a handler wrote it with http.TrailerPrefix.
func fieldOf(name string, in ...http.Header) string {
	for _, h := range in {
		for key, values := range h {
			key = strings.TrimPrefix(key, http.TrailerPrefix)
			if strings.EqualFold(key, name) && len(values) > 0 {
				return values[0]
			}
		}
	}
	return ""
}
