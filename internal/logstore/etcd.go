package logstore

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"path"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"github.com/gavel-tx/gavel/internal/base/dsn"
	"github.com/gavel-tx/gavel/internal/base/usertext"
	"github.com/gavel-tx/gavel/internal/logstore/etcdkv"
	"github.com/gavel-tx/gavel/proto/wire/transport"
	"github.com/gavel-tx/gavel/txlog/etcdlog"
)

const (
	defaultEtcdPort = "2379"
	// maxNameLen bounds the name of a log, which each key repeats.
	maxNameLen = 200
	// keepAliveInterval detects a broken connection. etcd refuses intervals below 5 s.
	keepAliveInterval = 10 * time.Second
	// dialTimeout bounds the login of a user.
	dialTimeout = 5 * time.Second
)

// etcdURL is a place in etcd. Its password is a reference.
type etcdURL struct {
	url                    dsn.URL
	members                []string
	prefix, user, password string
	tls                    transport.TLS
	insecure               bool
}

func parseEtcd(text string) (p etcdURL, err error) {
	if p.url, err = dsn.Parse(text); err != nil {
		return p, err
	}
	if p.user = p.url.User; p.url.Password != "" {
		return p, usagef("a password must not stand before the @; write " +
			"etcd://USER@…?password=env:VARIABLE")
	}
	for member := range strings.SplitSeq(p.url.Hosts, ",") {
		addr, err := transport.Target(member, defaultEtcdPort)
		if err != nil {
			return p, usagef("an address of etcd: %v", err)
		}
		p.members = append(p.members, addr)
	}
	err = cmp.Or(p.setPrefix(p.url.Path), p.parseOptions(p.url))
	return p, err
}

// setPrefix sets the prefix of the log's keys.
func (p *etcdURL) setPrefix(name string) error {
	const letters = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789_.-/"
	if len(name) > maxNameLen {
		return usagef("the name of the log must have at most %d characters", maxNameLen)
	}
	p.prefix = "/" + strings.TrimSuffix(name, "/")
	if p.prefix == "/" || path.Clean(p.prefix) != p.prefix || strings.Trim(name, letters) != "" {
		return usagef("the address of etcd must be followed by /NAME, the name of the log, with " +
			"characters of [A-Za-z0-9_.-/]")
	}
	return nil
}

// parseOptions reads what follows the question mark.
func (p *etcdURL) parseOptions(u dsn.URL) (err error) {
	for _, param := range u.Params {
		switch key, text := param.Key, param.Value; key {
		case "password":
			if !dsn.IsReference(text) {
				return usagef("password must be env:VARIABLE or file:PATH")
			}
			p.password = text
		case "insecure":
			if p.insecure, err = usertext.ParseBool(text); err != nil {
				return usagef("insecure must be one of true, false")
			}
		case "ca", "cert", "key":
			file, err := usertext.ExpandPath(text)
			if err != nil {
				return usagef("%s: %v", key, err)
			}
			*map[string]*string{"ca": &p.tls.CA, "cert": &p.tls.Cert, "key": &p.tls.Key}[key] = file
		default:
			return usagef("%.20q is not known after the ?; there are password, ca, cert, key and "+
				"insecure", key)
		}
	}
	if (p.user == "") != (p.password == "") {
		return usagef("a user needs a password, and a password a user: " +
			"etcd://USER@…?password=env:VARIABLE")
	}
	return u.CheckUnique()
}

func usagef(format string, args ...any) error {
	return usertext.Errorf("For example: etcd://e1:2379,e2:2379,e3:2379/bank", format, args...)
}

// formatSibling returns the place with another prefix in the same cluster.
func (p etcdURL) formatSibling(prefix string) string {
	p.url.Path = strings.TrimPrefix(prefix, "/")
	return p.url.AsWritten()
}

func connectEtcd(ctx context.Context, place string, src dsn.Source) (*Shared, error) {
	p, err := parseEtcd(place)
	if err != nil {
		return nil, err
	}
	password, err := src.LookupPassword(p.password)
	if err != nil {
		return nil, err
	}
	cfg := clientv3.Config{Context: context.WithoutCancel(ctx), Username: p.user,
		Password: password, Logger: zap.NewNop(), DialTimeout: dialTimeout,
		DialKeepAliveTime: keepAliveInterval, DialKeepAliveTimeout: keepAliveInterval / 2}
	for _, m := range p.members {
		creds, err := transport.Client(p.tls, m, p.insecure)
		if errors.Is(err, transport.ErrPlaintext) {
			return nil, &usertext.Error{Err: err, What: err.Error(),
				Fix: "Add ?ca=FILE to the address of etcd. Add " +
					"?insecure=true only if every machine that can reach it may change the log."}
		}
		if err != nil {
			return nil, usertext.Errorf("Correct ca, cert and key in the address of etcd.", "%v",
				err)
		}
		cfg.Endpoints = append(cfg.Endpoints, "http://"+m)
		// They stand after those that the client chooses by itself, and read changed files again.
		cfg.DialOptions = []grpc.DialOption{grpc.WithTransportCredentials(creds),
			grpc.WithNoProxy()}
	}
	cfg.DialOptions = append(cfg.DialOptions,
		grpc.WithChainUnaryInterceptor(p.reloadPassword(src)))
	var loadTLS func() (*tls.Config, error)
	if !p.tls.IsZero() {
		loadTLS = func() (*tls.Config, error) { return transport.ClientConfig(p.tls) }
	}
	kv, err := etcdkv.Dial(cfg, loadTLS)
	if err != nil {
		return nil, err
	}
	return &Shared{Store: etcdlog.Store{KV: kv, Prefix: p.prefix}, place: place, etcd: kv,
		formatSibling: p.formatSibling, close: kv.Client.Close}, nil
}

// reloadPassword reads the password again for each login; etcd's client has no hook for that. While
// its file cannot be read, the first password is tried.
func (p etcdURL) reloadPassword(src dsn.Source) grpc.UnaryClientInterceptor {
	return func(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn,
		invoke grpc.UnaryInvoker, opts ...grpc.CallOption,
	) error {
		if first, ok := req.(*etcdserverpb.AuthenticateRequest); ok && dsn.IsFile(p.password) {
			if password, err := src.LookupPassword(p.password); err == nil {
				req = &etcdserverpb.AuthenticateRequest{Name: first.Name, Password: password}
			}
		}
		return invoke(ctx, method, req, reply, cc, opts...)
	}
}

// Members asks each member of etcd about itself.
func (s *Shared) Members(ctx context.Context) []etcdkv.Member {
	return s.etcd.Members(ctx)
}
