// Command wrap puts the gavel binary of one platform into a wheel, an npm package and a Maven
// artifact, so an application can install a coordinator with its own package manager:
//
//	wrap GOOS/GOARCH STAGE OUTDIR
//
// STAGE has the files gavel, LICENSE and NOTICES. The packages have the version number of the
// clients, and neither dependencies nor install scripts. Equal input gives equal bytes.
package main

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/packaging/build"
)

const (
	summary  = "The gavel command, with the coordinator of transactions across databases"
	homepage = "https://github.com/gavel-tx/gavel"
	license  = "Apache-2.0"
)

// platform has the names of one platform in each package manager. The clients' testing modules
// look for the binary under the npm names and the classifier.
type platform struct {
	// wheelTags are separated by dots. The binary is static, so it runs with glibc and with musl.
	// Go 1.26 needs macOS 12.
	wheelTags string
	// npmOS and npmCPU are process.platform and process.arch of Node.js.
	npmOS, npmCPU string
	// classifier is the value of os.detected.classifier in os-maven-plugin.
	classifier string
}

var platforms = map[string]platform{
	"linux/amd64":  {"manylinux2014_x86_64.musllinux_1_1_x86_64", "linux", "x64", "linux-x86_64"},
	"darwin/amd64": {"macosx_12_0_x86_64", "darwin", "x64", "osx-x86_64"},
	"darwin/arm64": {"macosx_12_0_arm64", "darwin", "arm64", "osx-aarch_64"},
	"linux/arm64": {"manylinux2014_aarch64.musllinux_1_1_aarch64", "linux", "arm64",
		"linux-aarch_64"},
}

// payload is the content that all packages of a platform share.
type payload struct {
	platform
	version                  string
	binary, license, notices []byte
}

func main() {
	if len(os.Args) != 4 {
		fmt.Fprintln(os.Stderr, "usage: wrap GOOS/GOARCH STAGE OUTDIR")
		os.Exit(2)
	}
	target, ok := platforms[os.Args[1]]
	if !ok {
		// Any other platform still gets its archive from deploy/package.sh.
		fmt.Printf("wrap: skipping %s: packages for pip, npm and Maven exist only for %v\n",
			os.Args[1], slices.Sorted(maps.Keys(platforms)))
		return
	}
	if err := writePackages(target, os.Args[2], os.Args[3]); err != nil {
		fmt.Fprintln(os.Stderr, "wrap:", err)
		os.Exit(1)
	}
}

func writePackages(target platform, stage, out string) error {
	p := payload{platform: target, version: build.Release()}
	var errs [3]error
	p.binary, errs[0] = os.ReadFile(filepath.Join(stage, "gavel"))
	p.license, errs[1] = os.ReadFile(filepath.Join(stage, "LICENSE"))
	p.notices, errs[2] = os.ReadFile(filepath.Join(stage, "NOTICES"))
	if err := errors.Join(errs[:]...); err != nil {
		return err
	}
	for _, pack := range []func(payload) (file, error){packWheel, packNPM, packMaven} {
		f, err := pack(p)
		if err != nil {
			return err
		}
		if err := os.WriteFile(filepath.Join(out, f.name), f.data, f.mode); err != nil {
			return err
		}
	}
	return nil
}
