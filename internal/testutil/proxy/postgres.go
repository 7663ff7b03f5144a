package proxy

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/jackc/pgx/v5/pgproto3"
)

// Postgres is a Relay to a PostgreSQL server.
type Postgres struct {
	*Relay

	trips, statements  atomic.Int64
	messages, sqlBytes atomic.Int64

	armed struct {
		sync.Mutex
		traps []*Trap
	}
}

// ListenPostgres makes a proxy of the server at target, on a free port of 127.0.0.1.
func ListenPostgres(target string) (*Postgres, error) {
	relay, err := listen(target)
	if err != nil {
		return nil, err
	}
	p := &Postgres{Relay: relay}
	relay.start(p.serveLink)
	return p, nil
}

// TakeCounts returns the round trips and the completed statements of all connections since the last
// call. A round trip starts with the first request after a reply.
func (p *Postgres) TakeCounts() (trips, statements int) {
	return int(p.trips.Swap(0)), int(p.statements.Swap(0))
}

// TakeRequests returns how many messages the clients have sent since the last call, and the size of
// the messages that the server had to parse as SQL.
func (p *Postgres) TakeRequests() (messages, sqlBytes int) {
	return int(p.messages.Swap(0)), int(p.sqlBytes.Swap(0))
}

// maxArmed bounds the faults that wait for their message.
const maxArmed = 16

// Arm sets a fault. Several may be armed at once; of two that want the same message, the older
// strikes. It panics where a test forgets to disarm.
func (p *Postgres) Arm(f Fault) *Trap {
	t := newTrap(f)
	p.armed.Lock()
	defer p.armed.Unlock()
	if len(p.armed.traps) == maxArmed {
		panic(fmt.Sprintf("proxy: %d faults are armed already", maxArmed))
	}
	p.armed.traps = append(p.armed.traps, t)
	return t
}

// Disarm takes back every fault that has not struck. What is held stays held.
func (p *Postgres) Disarm() {
	p.armed.Lock()
	defer p.armed.Unlock()
	p.armed.traps = nil
}

// takeTrap returns the trap that a message has fallen into, which is armed no more.
func (p *Postgres) takeTrap(matches func(Fault) bool) *Trap {
	p.armed.Lock()
	defer p.armed.Unlock()
	for i, t := range p.armed.traps {
		if !matches(t.fault) {
			continue
		}
		if t.skip > 0 {
			t.skip--
			continue
		}
		p.armed.traps = slices.Delete(p.armed.traps, i, i+1)
		return t
	}
	return nil
}

// errLost ends a link on purpose.
var errLost = errors.New("proxy: the message is lost")

// injectFault does to a message what the trap says. A nil error forwards it.
func (p *Postgres) injectFault(l *link, t *Trap) error {
	if t == nil {
		return nil
	}
	if !t.fault.isHold() {
		// The connection is gone before anybody hears that it is.
		l.cut()
		close(t.caught)
		return errLost
	}
	close(t.caught)
	select {
	case <-t.released:
		return nil
	case <-p.quit.Done():
		return errLost
	}
}

func (p *Postgres) serveLink(l *link) {
	in := bufio.NewReader(l.client)
	if err := forwardStartup(l, in); err != nil {
		return
	}
	texts := statementTracker{parsed: map[string]string{}, bound: map[string]string{}}
	var hasReply atomic.Bool
	pumpBoth(l,
		func() error {
			return p.forward(in, l.server, ToTarget, func(m message) error {
				if hasReply.Swap(false) {
					p.trips.Add(1)
				}
				return p.inspectRequest(l, &texts, m)
			})
		},
		func() error {
			return p.forward(bufio.NewReader(l.server), l.client, ToClient, func(m message) error {
				hasReply.Store(true)
				return p.inspectReply(l, m)
			})
		})
}

// The codes that stand in place of a protocol version in a first message.
const (
	codeSSL    = 80877103
	codeGSSEnc = 80877104
)

// forwardStartup forwards the first message, which has no type. Requests for encryption are
// refused, and another first message follows.
func forwardStartup(l *link, in io.Reader) error {
	for {
		first := make([]byte, 8)
		if _, err := io.ReadFull(in, first); err != nil {
			return err
		}
		size := binary.BigEndian.Uint32(first)
		switch code := binary.BigEndian.Uint32(first[4:]); code {
		case codeSSL, codeGSSEnc:
			if _, err := l.client.Write([]byte("N")); err != nil {
				return err
			}
			continue
		}
		if size < 8 || size > maxMessage {
			return fmt.Errorf("proxy: a first message of %d bytes", size)
		}
		rest := make([]byte, size-8)
		if _, err := io.ReadFull(in, rest); err != nil {
			return err
		}
		_, err := l.server.Write(append(first, rest...))
		return err
	}
}

// message is one typed message. body aliases whole.
type message struct {
	kind        byte
	body, whole []byte
}

const (
	headSize = 5
	// maxMessage bounds a message, in bytes; the tests send nothing near it.
	maxMessage = 64 << 20
)

// readMessage reads one message into buf, or a larger one.
func readMessage(in io.Reader, buf []byte) (message, error) {
	buf = append(buf[:0], make([]byte, headSize)...)
	if _, err := io.ReadFull(in, buf); err != nil {
		return message{}, err
	}
	size := binary.BigEndian.Uint32(buf[1:])
	if size < 4 || size > maxMessage {
		return message{}, fmt.Errorf("proxy: a message %q of %d bytes", buf[0], size)
	}
	buf = append(buf, make([]byte, size-4)...)
	if _, err := io.ReadFull(in, buf[headSize:]); err != nil {
		return message{}, fmt.Errorf("proxy: a message %q breaks off: %v", buf[0], err)
	}
	return message{kind: buf[0], body: buf[headSize:], whole: buf}, nil
}

// forward carries messages until there are no more. inspect sees each before it is forwarded. The
// pieces of one packet stay together, because a test of lost messages must not slow all others
// down.
func (p *Postgres) forward(
	in *bufio.Reader, to io.Writer, d Direction, inspect func(message) error,
) error {
	out := bufio.NewWriter(to)
	var buf []byte
	for {
		m, err := readMessage(in, buf)
		if err == io.EOF {
			return out.Flush()
		}
		if err != nil {
			return err
		}
		buf = m.whole
		if err := p.gates[d].awaitOpen(p.quit); err != nil {
			return err
		}
		if err := inspect(m); err != nil {
			return err
		}
		if _, err := out.Write(m.whole); err != nil {
			return err
		}
		if in.Buffered() > 0 {
			continue
		}
		if err := out.Flush(); err != nil {
			return err
		}
	}
}

// statementTracker follows the extended protocol of one link: a statement is parsed, bound to a
// portal, and executed, by names. Only the goroutine of the requests uses it.
type statementTracker struct{ parsed, bound map[string]string }

// trackSQL returns the SQL that a message asks to run, or "".
func (t *statementTracker) trackSQL(m message) (string, error) {
	switch m.kind {
	case 'Q':
		var q pgproto3.Query
		err := q.Decode(m.body)
		return q.String, err
	case 'P':
		var parse pgproto3.Parse
		err := parse.Decode(m.body)
		t.parsed[parse.Name] = parse.Query
		return "", err
	case 'B':
		var bind pgproto3.Bind
		err := bind.Decode(m.body)
		t.bound[bind.DestinationPortal] = t.parsed[bind.PreparedStatement]
		return "", err
	case 'E':
		var execute pgproto3.Execute
		err := execute.Decode(m.body)
		return t.bound[execute.Portal], err
	case 'C':
		var gone pgproto3.Close
		err := gone.Decode(m.body)
		if gone.ObjectType == 'S' {
			delete(t.parsed, gone.Name)
		} else {
			delete(t.bound, gone.Name)
		}
		return "", err
	}
	return "", nil
}

// inspectRequest looks at what a client asks for.
func (p *Postgres) inspectRequest(l *link, t *statementTracker, m message) error {
	if p.messages.Add(1); m.kind == 'Q' || m.kind == 'P' {
		p.sqlBytes.Add(int64(len(m.body)))
	}
	sql, err := t.trackSQL(m)
	if err != nil {
		return fmt.Errorf("proxy: a message %q: %w", m.kind, err)
	}
	if sql == "" {
		return nil
	}
	return p.injectFault(l, p.takeTrap(func(f Fault) bool {
		return f.isOnRequest() && f.Statement.occursIn(sql)
	}))
}

// inspectReply looks at what the server answers. A statement that failed has no command tag: its
// reply is not the one that is looked for.
func (p *Postgres) inspectReply(l *link, m message) error {
	if m.kind != 'C' {
		return nil
	}
	p.statements.Add(1)
	var done pgproto3.CommandComplete
	if err := done.Decode(m.body); err != nil {
		return fmt.Errorf("proxy: a command tag: %w", err)
	}
	tag := string(done.CommandTag)
	return p.injectFault(l, p.takeTrap(func(f Fault) bool {
		return !f.isOnRequest() && f.Statement.String() == tag
	}))
}
