package serve

import (
	"io"
	"net"
)

// TrustClaimedHosts makes the first four bytes of each connection its remote address. Tests can
// then have clients on several hosts, although macOS has only one loopback address.
func (l *Listener) TrustClaimedHosts() {
	for _, listener := range []net.Listener{l.grpc, l.http} {
		limited := listener.(*limitedListener)
		limited.Listener = claimingListener{limited.Listener}
	}
}

type claimingListener struct{ net.Listener }

func (l claimingListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	host := make(net.IP, net.IPv4len)
	_, err = io.ReadFull(conn, host)
	return claimingConn{conn, &net.TCPAddr{IP: host}}, err
}

type claimingConn struct {
	net.Conn
	remote net.Addr
}

func (c claimingConn) RemoteAddr() net.Addr { return c.remote }
