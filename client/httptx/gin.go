package httptx

import "net/http"

// ginResponseWriter has the methods of gin.ResponseWriter. That writer delays the status until the
// first byte is written, so the status can still be replaced.
type ginResponseWriter interface {
	http.ResponseWriter
	http.Flusher
	http.Hijacker
	CloseNotify() <-chan bool
	Status() int
	Size() int
	WriteString(string) (int, error)
	Written() bool
	WriteHeaderNow()
	Pusher() http.Pusher
}

// handlerWriter returns the writer for the handler. It has gin's methods if a.w has them.
func (a *responseBuffer) handlerWriter() http.ResponseWriter {
	if gin, ok := a.w.(ginResponseWriter); ok {
		return &ginBuffer{responseBuffer: a, gin: gin, size: unwritten}
	}
	return a
}

// pendingStatus returns the status that gin will write unless a handler replaces it, or zero.
func (a *responseBuffer) pendingStatus() int {
	if gin, ok := a.w.(ginResponseWriter); ok && a.code == 0 {
		return gin.Status()
	}
	return 0
}

// unwritten is gin's size for a response that has not been started.
const unwritten = -1

// ginBuffer adapts a responseBuffer to gin. gin's writer stores the status, and receives nothing
// else until the response is sent.
type ginBuffer struct {
	*responseBuffer
	gin  ginResponseWriter
	size int
}

// WriteHeader implements http.ResponseWriter. A late error status still fails the work.
func (s *ginBuffer) WriteHeader(code int) {
	if s.Written() {
		s.responseBuffer.WriteHeader(code)
		return
	}
	s.gin.WriteHeader(code)
}

// WriteHeaderNow makes the status final.
func (s *ginBuffer) WriteHeaderNow() {
	if !s.Written() {
		s.size = 0
		s.responseBuffer.WriteHeader(s.gin.Status())
	}
}

// Write implements http.ResponseWriter.
func (s *ginBuffer) Write(b []byte) (int, error) {
	s.WriteHeaderNow()
	n, err := s.responseBuffer.Write(b)
	s.size += n
	return n, err
}

// WriteString implements io.StringWriter.
func (s *ginBuffer) WriteString(text string) (int, error) { return s.Write([]byte(text)) }

// Flush implements http.Flusher.
func (s *ginBuffer) Flush() {
	s.WriteHeaderNow()
	s.responseBuffer.Flush()
}

// FlushError is Flush for http.ResponseController.
func (s *ginBuffer) FlushError() error {
	s.WriteHeaderNow()
	return s.responseBuffer.FlushError()
}

// Status, Size and Written behave as in gin's own writer.
func (s *ginBuffer) Status() int   { return s.gin.Status() }
func (s *ginBuffer) Size() int     { return s.size }
func (s *ginBuffer) Written() bool { return s.size != unwritten }

// CloseNotify and Pusher forward to gin's writer.
func (s *ginBuffer) CloseNotify() <-chan bool { return s.gin.CloseNotify() }
func (s *ginBuffer) Pusher() http.Pusher      { return s.gin.Pusher() }
