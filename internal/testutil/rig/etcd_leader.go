package rig

import (
	"context"
	"errors"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

// FindEtcdLeader returns the address and the version of etcd's leader. All members must be running.
func (r *Rig) FindEtcdLeader(ctx context.Context) (addr, version string, err error) {
	conn, err := clientv3.New(clientv3.Config{Endpoints: r.Etcd.Addresses(), Logger: zap.NewNop()})
	if err != nil {
		return "", "", err
	}
	defer conn.Close()
	for _, addr := range r.Etcd.Addresses() {
		status, err := conn.Status(ctx, addr)
		if err != nil {
			return "", "", err
		}
		if status.Leader == status.Header.MemberId {
			return addr, status.Version, nil
		}
	}
	return "", "", errors.New("etcd has no leader")
}
