package httptx

import (
	"bufio"
	"bytes"
	"encoding/base64"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"

	"github.com/gavel-tx/gavel/client/internal/callfields"
	"github.com/gavel-tx/gavel/txn"
)

// maxBuffered limits how many bytes of a response are buffered until the votes are known.
const maxBuffered = 64 << 10

// maxBufferedWithoutTrailer replaces maxBuffered for a caller that cannot read trailers.
const maxBufferedWithoutTrailer = 16 << 20

// responseBuffer holds a response back until its votes are known or it becomes too long.
//
//	buffered ── Flush, or more than maxBuffered ──▶ sent: the votes follow in the trailer
//	  ├──── finish ──▶ sent, with the votes in the header
//	  ├──── finish, and the work cannot commit ──▶ replaced: later writes are dropped
//	  └──── finish, and the handler wrote nothing or returned an error
//	             ──▶ deferred: an outer handler or net/http writes the response
//
// A deferred response has the votes in its header, but no status yet. If no outer handler writes a
// status, net/http sends 200. echo writes a handler's error only after the middleware has returned.
// That is safe, because a caller never commits on the votes of an error response.
type responseBuffer struct {
	w  http.ResponseWriter
	id txn.ID
	// avoidsTrailer is true if the caller cannot read trailers. Flush then sends nothing.
	avoidsTrailer bool
	// code is the response's status. highestCode is the highest status that the handler wrote.
	code, highestCode int
	buffer            bytes.Buffer
	state             state
	// finished is true once the handler has returned and the votes are known.
	finished bool
	// outcome is nil unless the protocol reports failures outside of the HTTP status.
	outcome *outcomeParser
	// hijackErr is set if the handler tried to hijack the connection.
	hijackErr error
}

type state uint8

const (
	stateBuffered state = iota
	stateSent
	stateReplaced
	stateDeferred
)

// isServing reports whether a handler is still writing this response for transaction id.
func (a *responseBuffer) isServing(id txn.ID) bool { return a.id == id && !a.finished }

// Unwrap lets http.ResponseController reach the connection's deadlines.
func (a *responseBuffer) Unwrap() http.ResponseWriter { return a.w }

// Header implements http.ResponseWriter.
func (a *responseBuffer) Header() http.Header { return a.w.Header() }

// WriteHeader implements http.ResponseWriter.
func (a *responseBuffer) WriteHeader(code int) {
	switch {
	case a.state == stateReplaced:
	case code < http.StatusOK && code != http.StatusSwitchingProtocols:
		a.w.WriteHeader(code)
	case a.code == 0:
		a.code, a.outcome = code, newOutcomeParser(a.Header())
		if a.state == stateDeferred {
			a.writeLateStatus()
		}
	}
	// An error status fails the work even if it is too late to be sent.
	a.highestCode = max(a.highestCode, code)
}

// writeLateStatus sends a status that was written after the vote. It removes the votes unless the
// status proves success.
func (a *responseBuffer) writeLateStatus() {
	if a.code >= http.StatusBadRequest || a.outcome != nil {
		a.removeVotes()
	}
	a.w.WriteHeader(a.code)
}

// Write implements http.ResponseWriter.
func (a *responseBuffer) Write(b []byte) (int, error) {
	a.WriteHeader(http.StatusOK)
	a.outcome.parseChunk(b)
	switch {
	case a.state == stateReplaced:
		return len(b), nil
	case a.state == stateBuffered && a.buffer.Len()+len(b) <= a.bufferLimit():
		return a.buffer.Write(b)
	}
	if err := a.startStreaming(); err != nil {
		return 0, err
	}
	return a.w.Write(b)
}

func (a *responseBuffer) bufferLimit() int {
	if a.avoidsTrailer {
		return maxBufferedWithoutTrailer
	}
	return maxBuffered
}

// FlushError sends the buffered response and flushes the connection.
func (a *responseBuffer) FlushError() error {
	a.WriteHeader(http.StatusOK)
	if a.avoidsTrailer && a.state == stateBuffered {
		return nil
	}
	if err := a.startStreaming(); err != nil {
		return err
	}
	return http.NewResponseController(a.w).Flush()
}

// Flush implements http.Flusher.
func (a *responseBuffer) Flush() { _ = a.FlushError() }

// Hijack implements http.Hijacker. It always fails: a hijacked connection cannot carry votes.
func (a *responseBuffer) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	a.hijackErr = fmt.Errorf("httptx: a handler cannot take over the connection within a "+
		"transaction; make the request with client.Detach: %w", http.ErrNotSupported)
	return nil, nil, a.hijackErr
}

// startStreaming sends the buffered response, and declares that the votes follow in the trailer.
func (a *responseBuffer) startStreaming() error {
	if a.state != stateBuffered {
		return nil
	}
	a.removeVotes()
	a.Header().Del("Content-Length") // A body of known length cannot have a trailer.
	a.declareTrailer()
	return a.sendBuffer()
}

// declareTrailer lists the votes in the Trailer header exactly once. A handler that forwards
// another service's response may have listed them already.
func (a *responseBuffer) declareTrailer() {
	names := []string{votesKey}
	for _, line := range a.Header()["Trailer"] {
		for name := range strings.SplitSeq(line, ",") {
			if name = strings.TrimSpace(name); !strings.EqualFold(name, votesKey) {
				names = append(names, name)
			}
		}
	}
	a.Header()["Trailer"] = names
}

func (a *responseBuffer) sendBuffer() error {
	a.state = stateSent
	a.disableCaching()
	a.w.WriteHeader(a.code)
	_, err := a.w.Write(a.buffer.Bytes())
	return err
}

// disableCaching is needed because the votes belong to a single transaction.
func (a *responseBuffer) disableCaching() { a.Header().Set("Cache-Control", "no-store") }

// removeVotes removes votes from the header and the trailer, including votes that a handler has
// copied from the response of another service.
func (a *responseBuffer) removeVotes() {
	delete(a.Header(), votesKey)
	delete(a.Header(), http.TrailerPrefix+votesKey)
}

// errErrorStatus is wrapped if the handler wrote a status of 400 or above.
var errErrorStatus = errors.New("httptx: the service answered")

// handlerError returns an error if the response shows that the handler's work must roll back.
func (a *responseBuffer) handlerError() error {
	if a.highestCode >= http.StatusBadRequest {
		return fmt.Errorf("%w %d %s", errErrorStatus, a.highestCode, http.StatusText(a.highestCode))
	}
	if a.outcome != nil {
		if err := a.outcome.callError(a.Header()); err != nil {
			return fmt.Errorf("httptx: %w", err)
		}
	}
	if code := a.pendingStatus(); code >= http.StatusBadRequest {
		return fmt.Errorf("%w %d %s", errErrorStatus, code, http.StatusText(code))
	}
	if a.code == 0 {
		return a.hijackErr
	}
	return nil
}

// finish sends the votes with the rest of the response. If the work cannot commit, neither the
// response nor the votes may look like a success. handlerErr is the error that the handler returned
// to its framework:
//
//	the handler has                       the response
//	already sent its response             is unchanged, with the votes in the trailer
//	written an error response             is sent as written
//	returned an error, or set an error    is left to the framework
//	status in the framework
//	failed in any other way               is replaced by an error
//	written nothing                       is left to outer handlers
//	written a success                     is sent as written
func (a *responseBuffer) finish(votes []txn.BranchVote, err, handlerErr error) {
	a.finished = true
	a.removeVotes()
	// An empty field shows that the service joined the transaction but has no votes to send.
	text := callfields.Votes(a.id, votes, err)
	a.Header().Set(votesKey, base64.StdEncoding.EncodeToString(text))
	switch {
	case a.state == stateSent:
	case a.code >= http.StatusBadRequest || errors.Is(err, errRPCFailed):
		_ = a.sendBuffer()
	case handlerErr != nil || a.pendingStatus() >= http.StatusBadRequest:
		a.discardBuffer()
	case err != nil:
		http.Error(a.w, "httptx: "+err.Error(), statusOf(err))
		a.state = stateReplaced
	case a.code == 0:
		a.discardBuffer()
	default:
		_ = a.sendBuffer() // A caller that misses the response also misses the votes.
	}
}

// discardBuffer leaves the response to an outer handler or to net/http.
func (a *responseBuffer) discardBuffer() {
	if a.code != 0 {
		// These describe the body that was dropped.
		for _, name := range []string{"Content-Type", "Content-Length", "Content-Encoding", "Etag",
			"Last-Modified"} {
			a.Header().Del(name)
		}
	}
	a.disableCaching()
	a.buffer.Reset()
	a.state, a.code, a.outcome = stateDeferred, 0, nil
}

// abortIfUnfinished discards the buffered response after a panic. No votes are sent, whether an
// outer handler writes a new response or a part of the response was already sent.
func (a *responseBuffer) abortIfUnfinished() {
	if a.finished {
		return
	}
	a.removeVotes()
	if a.state == stateBuffered {
		a.discardBuffer()
	}
}
