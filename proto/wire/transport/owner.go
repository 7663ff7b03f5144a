package transport

import (
	"context"
	"errors"
	"net"
	"slices"
	"strings"
	"sync"

	"google.golang.org/grpc/balancer"
	"google.golang.org/grpc/balancer/base"
	"google.golang.org/grpc/balancer/roundrobin"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/resolver"
)

// ownerPolicy names the load balancing policy of a client with several coordinators. It is
// round_robin with health checks, which calls only the coordinators that serve, and adds what
// follows from the fact that one of them owns the log:
//
//	a standby begins to serve          it has taken over: the connection to the last owner is cut,
//	                                   so its calls are repeated, even if its machine is silent
//	the last owner claims to serve     it is not called while the new one serves
//	the owner stops to serve, and no   calls still go to it: it finishes running transactions
//	other has begun
//	none of them serves                the error of a call names each address and its state
//	there is one address               it is called, whatever its health: a proxy may not know
//
// All of this only chooses where a call is made. The log decides who may write to it.
const ownerPolicy = "gavel_owner"

// gRPC finds policies by their names, in a registry that only init may change.
func init() { balancer.Register(ownerBuilder{}) }

type ownerBuilder struct{}

func (ownerBuilder) Name() string { return ownerPolicy }

func (ownerBuilder) Build(cc balancer.ClientConn, o balancer.BuildOptions) balancer.Balancer {
	c := &crew{ClientConn: cc, news: newNews()}
	if creds, ok := o.DialCreds.(*explaining); ok {
		c.news = creds.news
	}
	c.mu.members = map[string]*member{}
	return &ownerBalancer{balancer.Get(roundrobin.Name).Build(c, o), c}
}

type ownerBalancer struct {
	balancer.Balancer
	crew *crew
}

// UpdateClientConnState implements balancer.Balancer.
func (b *ownerBalancer) UpdateClientConnState(s balancer.ClientConnState) error {
	changed := b.crew.enlist(s.ResolverState.Endpoints)
	err := b.Balancer.UpdateClientConnState(s)
	if changed {
		b.crew.repeat()
	}
	return err
}

// crew stands between round_robin and gRPC, and sees all connections. gRPC makes the callbacks of a
// balancer one after the other. The lock is for the others, and is never held during a call of
// them.
type crew struct {
	balancer.ClientConn
	news *news

	mu struct {
		sync.Mutex
		// addrs are the addresses in the order of the list.
		addrs []string
		// members are the connections, by address.
		members map[string]*member
		// owner is the member that has taken over last or, if that was not seen, one that serves.
		// It stays the owner while its connection lives and no other serves.
		owner *member
	}
}

// enlist takes the addresses, and reports whether there is now one instead of several, or the
// reverse.
func (c *crew) enlist(endpoints []resolver.Endpoint) (changed bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	before := len(c.mu.addrs) == 1
	c.mu.addrs = nil
	for _, e := range endpoints {
		for _, a := range e.Addresses {
			if !slices.Contains(c.mu.addrs, a.Addr) {
				c.mu.addrs = append(c.mu.addrs, a.Addr)
			}
		}
	}
	return before != (len(c.mu.addrs) == 1)
}

// repeat tells round_robin again how the members are, after a change of what [crew.effective]
// returns.
func (c *crew) repeat() {
	c.mu.Lock()
	var tell []func()
	for _, m := range c.mu.members {
		if m.tell != nil && m.health.ConnectivityState != connectivity.Idle {
			listen, s := m.tell, c.effective(m)
			tell = append(tell, func() { listen(s) })
		}
	}
	c.mu.Unlock()
	for _, t := range tell {
		t()
	}
}

// errDeposed is why a coordinator that claims to serve is not called.
var errDeposed = errors.New("another coordinator has taken over")

// effective is the health of m that round_robin is told. The caller holds the lock.
func (c *crew) effective(m *member) balancer.SubConnState {
	switch {
	case len(c.mu.addrs) == 1:
		return balancer.SubConnState{ConnectivityState: connectivity.Ready}
	case m.serves() && c.mu.owner != m && c.mu.owner.tookOver():
		return balancer.SubConnState{ConnectivityState: connectivity.TransientFailure,
			ConnectionError: errDeposed}
	}
	return m.health
}

// NewSubConn implements balancer.ClientConn.
func (c *crew) NewSubConn(
	addrs []resolver.Address, o balancer.NewSubConnOptions,
) (balancer.SubConn, error) {
	m := &member{crew: c, addr: addrs[0].Addr, said: "no connection yet"}
	addrs = slices.Clone(addrs)
	for i := range addrs {
		addrs[i].Attributes = addrs[i].Attributes.WithValue(memberKey{}, m)
	}
	listen := o.StateListener
	o.StateListener = func(s balancer.SubConnState) {
		m.connection(s)
		listen(s)
	}
	//nolint:staticcheck // This is the only way to connect; the notice is about several addresses.
	conn, err := c.ClientConn.NewSubConn(addrs, o)
	if err != nil {
		return nil, err
	}
	m.SubConn = conn
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.members[m.addr] = m
	return m, nil
}

// UpdateState implements balancer.ClientConn.
func (c *crew) UpdateState(s balancer.State) {
	c.mu.Lock()
	owner, why, several := c.mu.owner, c.states(), len(c.mu.addrs) > 1
	c.mu.Unlock()
	switch {
	case s.ConnectivityState == connectivity.Ready:
		s.Picker = unwrapping{s.Picker}
	case owner != nil:
		s = balancer.State{ConnectivityState: connectivity.Ready, Picker: lastOwner{owner}}
	case s.ConnectivityState == connectivity.TransientFailure && several:
		s.Picker = base.NewErrPicker(errors.New(why))
	}
	c.ClientConn.UpdateState(s)
}

// states names each address and its state. The caller holds the lock.
func (c *crew) states() string {
	all := make([]string, len(c.mu.addrs))
	for i, addr := range c.mu.addrs {
		all[i] = addr + ": no connection yet"
		if m := c.mu.members[addr]; m != nil {
			all[i] = addr + ": " + m.said
		}
	}
	return strings.Join(all, "; ")
}

// unwrapping returns gRPC the connections that it knows.
type unwrapping struct{ balancer.Picker }

// Pick implements balancer.Picker.
func (u unwrapping) Pick(info balancer.PickInfo) (balancer.PickResult, error) {
	r, err := u.Picker.Pick(info)
	if m, ok := r.SubConn.(*member); ok {
		r.SubConn = m.SubConn
	}
	return r, err
}

// lastOwner picks one member.
type lastOwner struct{ *member }

// Pick implements balancer.Picker.
func (l lastOwner) Pick(balancer.PickInfo) (balancer.PickResult, error) {
	return balancer.PickResult{SubConn: l.SubConn}, nil
}

// member is the connection to one address. The lock of its crew guards all that changes.
type member struct {
	balancer.SubConn
	crew *crew
	addr string
	// conn is the newest connection.
	conn net.Conn
	// health is the last message of the server's health service over this connection, and tell
	// takes it to round_robin. Both are zero without a connection.
	health balancer.SubConnState
	tell   func(balancer.SubConnState)
	// took says that the server was a standby before it served. Another one that claimed to serve
	// at that time has lost the log.
	took bool
	// said is the state for people.
	said string
}

func (m *member) serves() bool { return m.health.ConnectivityState == connectivity.Ready }

func (m *member) tookOver() bool { return m != nil && m.took && m.serves() }

// memberKey is the attribute of an address that leads from its connection to its member.
type memberKey struct{}

// dialled remembers the connection on which a handshake begins.
func dialled(ctx context.Context, conn net.Conn) {
	attributes := credentials.ClientHandshakeInfoFromContext(ctx).Attributes
	if m, ok := attributes.Value(memberKey{}).(*member); ok {
		m.crew.mu.Lock()
		defer m.crew.mu.Unlock()
		m.conn = conn
	}
}

// connection follows the connection.
func (m *member) connection(s balancer.SubConnState) {
	if s.ConnectivityState == connectivity.Ready {
		return
	}
	c := m.crew
	c.mu.Lock()
	lost := c.mu.owner == m
	if lost {
		c.mu.owner = nil
	}
	m.health, m.tell, m.took = balancer.SubConnState{}, nil, false
	switch {
	case s.ConnectivityState == connectivity.Shutdown && c.mu.members[m.addr] == m:
		delete(c.mu.members, m.addr)
	case s.ConnectionError != nil:
		m.said = Reason(s.ConnectionError.Error())
	}
	c.mu.Unlock()
	if lost {
		c.repeat()
	}
}

// RegisterHealthListener implements balancer.SubConn.
func (m *member) RegisterHealthListener(tell func(balancer.SubConnState)) {
	m.crew.mu.Lock()
	m.tell = tell
	m.crew.mu.Unlock()
	if tell == nil {
		m.SubConn.RegisterHealthListener(nil)
		return
	}
	m.SubConn.RegisterHealthListener(m.checked)
}

// checked takes a message of the health service.
func (m *member) checked(s balancer.SubConnState) {
	c := m.crew
	c.mu.Lock()
	before := m.health.ConnectivityState
	m.health = s
	switch s.ConnectivityState {
	case connectivity.TransientFailure:
		m.said, m.took = "standby, or not ready", false
	case connectivity.Ready:
		m.said, m.took = "serving", m.took || before == connectivity.TransientFailure
	}
	deposed := c.elect(m)
	c.mu.Unlock()
	if deposed != nil {
		_ = deposed.Close() // Its reader gets the error, and ends all calls.
	}
	serving := s.ConnectivityState == connectivity.Ready
	if !serving && s.ConnectivityState != connectivity.Connecting {
		// First: calls that fail now want to know whether they have met a standby.
		c.news.heard(false)
	}
	c.repeat()
	if serving {
		c.news.heard(true)
	}
}

// elect finds the owner after a message of m. It returns the connection to the last one, if another
// has taken its place: its calls may never be answered. If its process works, the next connection
// will show what it is now. The caller holds the lock.
func (c *crew) elect(m *member) (deposed net.Conn) {
	last := c.mu.owner
	switch {
	case len(c.mu.addrs) == 1, m.tookOver(), m.serves() && (last == nil || !last.serves()):
		c.mu.owner = m
	case m == last && !m.serves():
		for _, other := range c.mu.members {
			if other.serves() {
				c.mu.owner = other
			}
		}
	}
	if last == nil || last == c.mu.owner {
		return nil
	}
	return last.conn
}

// news is what the calls of a client want to know of its connections.
type news struct {
	conns connSet

	mu      sync.Mutex
	served  chan struct{}
	standby bool
}

func newNews() *news { return &news{served: make(chan struct{})} }

func (n *news) heard(serving bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if !serving {
		n.standby = true
		return
	}
	close(n.served)
	n.served = make(chan struct{})
}

// Served returns a channel that is closed when a coordinator of [Follow] begins to serve. creds are
// those that [Client] made.
func Served(creds credentials.TransportCredentials) <-chan struct{} {
	e, ok := creds.(*explaining)
	if !ok {
		return nil
	}
	e.news.mu.Lock()
	defer e.news.mu.Unlock()
	return e.news.served
}

// Standby reports whether a coordinator of [Follow] has ever answered that it does not serve.
func Standby(creds credentials.TransportCredentials) bool {
	e, ok := creds.(*explaining)
	if !ok {
		return false
	}
	e.news.mu.Lock()
	defer e.news.mu.Unlock()
	return e.news.standby
}
