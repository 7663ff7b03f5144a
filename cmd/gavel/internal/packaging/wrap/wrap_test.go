package main

import (
	"archive/zip"
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"encoding/csv"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

func TestMain(m *testing.M) { testmain.Run(m) }

// integration/deploy installs the packages, but only for the platform that it runs on.
func TestManualSelectsTheFilesOfEachPlatform(t *testing.T) {
	manual, err := os.ReadFile("../../../../../docs/operations/install.md")
	must(t, err)
	stage, out := t.TempDir(), t.TempDir()
	for _, name := range []string{"gavel", "LICENSE", "NOTICES"} {
		must(t, os.WriteFile(filepath.Join(stage, name), []byte(name), 0o600))
	}
	for name, target := range platforms {
		must(t, os.MkdirAll(filepath.Join(out, name), 0o700))
		must(t, writePackages(target, stage, filepath.Join(out, name)))
	}
	for name, machine := range map[string]string{
		"linux/amd64": "Linux, x86-64", "linux/arm64": "Linux, ARM",
		"darwin/amd64": "macOS, Intel", "darwin/arm64": "macOS, Apple silicon",
	} {
		const cell = " [|] `(.+)`"
		row := regexp.MustCompile(machine + cell + cell + cell).FindStringSubmatch(string(manual))
		if row == nil {
			t.Fatalf("the manual has no row for %s", machine)
		}
		for _, pattern := range []string{"gavel_tx_bin-*" + row[1] + ".whl",
			"gavel-tx-bin-" + row[2] + "-*.tgz", "gavel-bin-maven-*-" + row[3] + ".tar.gz"} {
			found, err := fs.Glob(os.DirFS(out), "*/*/"+pattern)
			if err != nil || len(found) != 1 || filepath.Dir(found[0]) != name {
				t.Errorf("%s matches %v, want one file of %s (%v)", pattern, found, name, err)
			}
		}
	}
}

// pip installs a wheel whose RECORD is wrong, but other tools reject it.
func TestWheelRecordDescribesEveryFile(t *testing.T) {
	wheel, err := packWheel(payload{platform: platforms["linux/amd64"], version: "1.2.3",
		binary: []byte("binary")})
	must(t, err)
	archive, err := zip.NewReader(bytes.NewReader(wheel.data), int64(len(wheel.data)))
	must(t, err)
	record, err := fs.ReadFile(archive, "gavel_tx_bin-1.2.3.dist-info/RECORD")
	must(t, err)
	rows, err := csv.NewReader(bytes.NewReader(record)).ReadAll()
	if err != nil || len(rows) != len(archive.File) {
		t.Fatalf("RECORD has %d rows for %d files (%v)", len(rows), len(archive.File), err)
	}
	for _, row := range rows[:len(rows)-1] {
		data, err := fs.ReadFile(archive, row[0])
		must(t, err)
		sum := sha256.Sum256(data)
		if row[1] != "sha256="+base64.RawURLEncoding.EncodeToString(sum[:]) ||
			row[2] != strconv.Itoa(len(data)) {
			t.Errorf("the row %v does not describe its file", row)
		}
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
