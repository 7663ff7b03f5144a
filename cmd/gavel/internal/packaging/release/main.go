// Command release keeps one version number in everything that is released. The number is in
// cmd/gavel/internal/packaging/build/VERSION. In the root of the clone, run
// `go run ./cmd/gavel/internal/packaging/release` with one of:
//
//	write           copies the number into clients and chart
//	check TAG       fails if the tag or a copy differs
//	version BINARY  prints the version that a binary reports
package main

import (
	"bytes"
	"debug/buildinfo"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/packaging/build"
)

const versionFile = "cmd/gavel/internal/packaging/build/VERSION"

func main() {
	var err error
	switch args := os.Args[1:]; {
	case len(args) == 1 && args[0] == "write":
		err = writeCopies(".", build.Release())
	case len(args) == 2 && args[0] == "check":
		err = checkRelease(".", build.Release(), args[1])
	case len(args) == 2 && args[0] == "version":
		err = printVersion(args[1])
	default:
		fmt.Fprintln(os.Stderr, "usage: release write | check TAG | version BINARY")
		os.Exit(2)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "release:", err)
		os.Exit(1)
	}
}

func printVersion(binary string) error {
	info, err := buildinfo.ReadFile(binary)
	if err != nil {
		return err
	}
	_, err = fmt.Println(build.VersionOf(info))
	return err
}

// versionCopy is a file that must spell the number out, because it is published without the rest of
// the clone or cannot read another file.
type versionCopy struct {
	file string
	// before is a regular expression for the text in front of each occurrence.
	before string
}

const npmClient = `"name": "@gavel-tx/client",\s+"version": "`

const mavenParent = `<artifactId>gavel-parent</artifactId>\s+<version>`

var copies = [...]versionCopy{
	{"clients/python/pyproject.toml", `(?m)^version = "`},
	{"clients/typescript/package.json", npmClient},
	{"clients/typescript/package-lock.json", npmClient},
	{"examples/node/package-lock.json", npmClient},
	{"examples/shop/stock/package-lock.json", npmClient},
	{"clients/java/pom.xml", mavenParent},
	{"clients/java/client/pom.xml", mavenParent},
	{"clients/java/jta/pom.xml", mavenParent},
	{"clients/java/starter/pom.xml", mavenParent},
	{"clients/java/README.md", `<artifactId>gavel-spring-boot-starter</artifactId>\s+<version>`},
	{"docs/operations/install.md", `<gavel\.version>`},
	{"examples/java/jdbc/pom.xml", `<gavel\.version>`},
	{"examples/java/spring/pom.xml", `<gavel\.version>`},
	{"deploy/helm/gavel/Chart.yaml", `(?m)^version: `},
}

// render returns the file as it is, and as it should be.
func (c versionCopy) render(root, number string) (have, want []byte, err error) {
	// pip, npm, Maven, Helm, dpkg and rpm agree on this form alone.
	if !regexp.MustCompile(`^(0|[1-9]\d*)(\.(0|[1-9]\d*)){2}$`).MatchString(number) {
		return nil, nil, fmt.Errorf("%s must be MAJOR.MINOR.PATCH (got %q)", versionFile, number)
	}
	if have, err = os.ReadFile(filepath.Join(root, c.file)); err != nil {
		return nil, nil, err
	}
	occurrence := regexp.MustCompile(`(` + c.before + `)[^"<\s]+`)
	if !occurrence.Match(have) {
		return nil, nil, fmt.Errorf("%s has no version after %s", c.file, c.before)
	}
	return have, occurrence.ReplaceAll(have, []byte("${1}"+number)), nil
}

func writeCopies(root, number string) error {
	for _, c := range copies {
		have, want, err := c.render(root, number)
		if err == nil && !bytes.Equal(have, want) {
			err = os.WriteFile(filepath.Join(root, c.file), want, 0o644)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// checkRelease reports the tag, and each copy, that differs from the number.
func checkRelease(root, number, tag string) error {
	var errs []error
	if tag != "v"+number {
		errs = append(errs, fmt.Errorf("tag must be v%s, as in %s (got %s)", number, versionFile,
			tag))
	}
	for _, c := range copies {
		have, want, err := c.render(root, number)
		if err != nil {
			return err
		}
		if !bytes.Equal(have, want) {
			errs = append(errs, fmt.Errorf("%s does not have version %s; run "+
				"go run ./cmd/gavel/internal/packaging/release write", c.file, number))
		}
	}
	return errors.Join(errs...)
}
