//go:build soak

package guides

import "testing"

func TestGoGuideInstallsCoordinatorAndSDK(t *testing.T) {
	t.Parallel()
	r := startDev(t)
	// A link to the working tree stands in for the clone, and its checksums for the network.
	r.replace("git clone https://github.com/gavel-tx/gavel", `ln -s "$CLONE" gavel`)
	r.write("main.go", "{{go.md: package main}}")
	r.run(`go mod init transfer; cp "$CLONE/go.sum" .; export GOBIN=$PWD/bin
		{{go.md: go install}}
		bin/gavel version
		go build -mod=mod -o transfer .`)
	r.expectAtomic("./transfer", transferred)
}
