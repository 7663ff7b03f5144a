package broker

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf16"
)

const (
	// maxDrainBytes is how much of an answer is read, to use its connection again.
	maxDrainBytes = 64 << 10
	// contentType is the header that becomes that of the request.
	contentType = "Content-Type"
	// maxRetryAfter limits the time that a server can ask for.
	maxRetryAfter = time.Hour
	// commonHeaderLimit is the size of headers that servers accept by default, in bytes.
	commonHeaderLimit = 8000
	// statusClientClosed is that of proxies for a request that was cut off.
	statusClientClosed = 499
)

// endpoint is the address of an HTTP server.
type endpoint struct {
	url string
	tlsFiles
	// retryStatuses are the statuses of class 4xx that are not about the message.
	retryStatuses []int
}

// openHTTP does not use [dsn.Parse], because the query belongs to the server and can have any form.
func openHTTP(text string) (*Broker, error) {
	u, err := url.Parse(text)
	if err != nil || u.Host == "" {
		return nil, syntaxError()
	}
	e := &endpoint{retryStatuses: []int{http.StatusUnauthorized, http.StatusPaymentRequired,
		http.StatusForbidden, http.StatusProxyAuthRequired, http.StatusRequestTimeout,
		http.StatusMisdirectedRequest, http.StatusLocked, http.StatusTooEarly,
		http.StatusUpgradeRequired, http.StatusTooManyRequests, statusClientClosed}}
	var sent []string
	for pair := range strings.SplitSeq(u.RawQuery, "&") {
		if isOwn, err := e.readParameter(pair); err != nil {
			return nil, err
		} else if !isOwn {
			sent = append(sent, pair)
		}
	}
	if u.Scheme != "https" && e.tlsFiles != (tlsFiles{}) {
		return nil, usagef("parameters gavel_ca, gavel_cert and gavel_key of a broker need " +
			"https://")
	}
	if (e.cert == "") != (e.key == "") {
		return nil, usagef("parameters gavel_cert and gavel_key of a broker must be given together")
	}
	u.RawQuery = strings.Join(sent, "&")
	e.url = u.String()
	return &Broker{redacted: u.Scheme + "://" + u.Host, dial: e.dial}, nil
}

// readParameter takes NAME=VALUE if it is for gavel, and reports whether it is.
func (e *endpoint) readParameter(pair string) (bool, error) {
	name, escaped, _ := strings.Cut(pair, "=")
	var later string
	into := map[string]*string{"gavel_ca": &e.ca, "gavel_cert": &e.cert, "gavel_key": &e.key,
		"gavel_later": &later}[name]
	if into == nil {
		return false, nil
	}
	var err error
	if *into, err = url.QueryUnescape(escaped); err != nil || *into == "" {
		return true, usagef("parameter %s of a broker has a wrong value", name)
	}
	for _, text := range strings.FieldsFunc(later, func(r rune) bool { return r == ',' }) {
		status, err := strconv.Atoi(strings.TrimSpace(text))
		if err != nil || status/100 != 4 {
			return true, usagef("gavel_later must be statuses between 400 and 499, such as 404,409")
		}
		e.retryStatuses = append(e.retryStatuses, status)
	}
	return true, nil
}

func (e *endpoint) dial() (publisher, error) {
	transport := http.DefaultTransport.(*http.Transport).Clone()
	transport.MaxIdleConnsPerHost = 64
	// Requests share a connection of HTTP/2, and their timeouts do not end it.
	transport.HTTP2 = &http.HTTP2Config{SendPingTimeout: responseTimeout,
		PingTimeout: responseTimeout}
	var err error
	if transport.TLSClientConfig, err = e.loadTLS(); err != nil {
		return nil, err
	}
	noRedirect := func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	return httpPublisher{e, &http.Client{Transport: transport, Timeout: publishTimeout,
		CheckRedirect: noRedirect}}, nil
}

type httpPublisher struct {
	*endpoint
	client *http.Client
}

func (h httpPublisher) publish(ctx context.Context, m Message) error {
	encoded, err := json.Marshal(m.metadata())
	if err != nil {
		return err
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, h.url, bytes.NewReader(m.Payload))
	if err != nil {
		return err
	}
	metadata := escapeJSON(string(encoded))
	r.Header.Set("Message-Metadata", metadata)
	r.Header.Set("Message-Uuid", m.ID)
	r.Header.Set("Idempotency-Key", m.ID)
	if kind := m.Headers[contentType]; kind != "" {
		r.Header.Set(contentType, kind)
	}
	resp, err := h.client.Do(r)
	if err != nil {
		return err
	}
	// The status counts, also if the rest of the answer is lost.
	_, _ = io.CopyN(io.Discard, resp.Body, maxDrainBytes)
	_ = resp.Body.Close()
	return h.classify(resp, len(metadata))
}

// classify returns the error of an answer. The metadata of the request had a size, in bytes.
func (e *endpoint) classify(resp *http.Response, metadata int) error {
	status := resp.StatusCode
	if status/100 == 2 {
		return nil
	}
	err := fmt.Errorf("the server answered %d %s", status, http.StatusText(status))
	if metadata > commonHeaderLimit &&
		(status == http.StatusBadRequest || status == http.StatusRequestHeaderFieldsTooLarge) {
		err = fmt.Errorf("%w; key and headers take %d bytes, and many servers accept 8 kB "+
			"(nginx: raise large_client_header_buffers)", err, metadata)
	}
	if wait, ok := readRetryAfter(resp.Header); ok {
		return &BusyError{Err: err, RetryAfter: wait,
			IsRateLimit: status == http.StatusTooManyRequests}
	}
	if status/100 == 4 && !slices.Contains(e.retryStatuses, status) {
		return &RefusedError{err}
	}
	return err
}

// readRetryAfter reads seconds, or a date by the server's clock.
func readRetryAfter(h http.Header) (time.Duration, bool) {
	text := h.Get("Retry-After")
	seconds, err := strconv.ParseUint(text, 10, 32)
	if err == nil || errors.Is(err, strconv.ErrRange) {
		return min(time.Duration(seconds)*time.Second, maxRetryAfter), true
	}
	at, err := http.ParseTime(text)
	if err != nil {
		return 0, false
	}
	now, err := http.ParseTime(h.Get("Date"))
	if err != nil {
		now = time.Now()
	}
	return min(max(at.Sub(now), 0), maxRetryAfter), true
}

// escapeJSON returns the same JSON in printable ASCII. Many servers read a header as Latin-1.
func escapeJSON(text string) string {
	var out strings.Builder
	for _, unit := range utf16.Encode([]rune(text)) {
		if unit <= '~' {
			out.WriteByte(byte(unit))
		} else {
			fmt.Fprintf(&out, `\u%04x`, unit)
		}
	}
	return out.String()
}

func (httpPublisher) isClosed() bool { return false }

func (h httpPublisher) close() error {
	h.client.CloseIdleConnections()
	return nil
}
