package etcdhost

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"
)

// ErrNoEtcd is wrapped by the error of Find.
var ErrNoEtcd = errors.New("gavel needs etcd 3.5.14 or newer")

// oldest is the first version on which a log can rely.
var oldest = []int{3, 5, 14}

// Find returns the path of etcd, which must be on the PATH. The error wraps [ErrNoEtcd].
func Find(ctx context.Context) (program string, err error) {
	if program, err = exec.LookPath("etcd"); err != nil {
		return "", fmt.Errorf("%w, and there is no program etcd on the PATH", ErrNoEtcd)
	}
	out, err := exec.CommandContext(ctx, program, "--version").Output()
	if err != nil {
		return "", fmt.Errorf("%w, and %s --version fails: %w", ErrNoEtcd, program, err)
	}
	first, _, _ := strings.Cut(string(out), "\n")
	version := strings.TrimPrefix(first, "etcd Version: ")
	found := make([]int, len(oldest))
	_, err = fmt.Sscanf(version, "%d.%d.%d", &found[0], &found[1], &found[2])
	if err != nil || slices.Compare(found, oldest) < 0 {
		return "", fmt.Errorf("%w, and %s is version %.40q", ErrNoEtcd, program, version)
	}
	return program, nil
}

// HowToInstall says how to get etcd. Many distributions have an older one, and `go install` refuses
// its module.
const HowToInstall = `Unpack a release from https://github.com/etcd-io/etcd/releases and put its
directory on the PATH. Or build it with Go:
  mkdir etcd && cd etcd && go mod init etcd && go get go.etcd.io/etcd/server/v3@latest
  go build -o etcd go.etcd.io/etcd/server/v3 && export PATH="$PWD:$PATH"`
