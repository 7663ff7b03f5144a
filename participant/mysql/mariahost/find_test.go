//go:build integration || soak

package mariahost

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestFindWantsBothPrograms(t *testing.T) {
	dir := t.TempDir()
	write := func(name string, mode os.FileMode) {
		script := []byte("#!/bin/sh\necho mariadbd Ver 10.11\n")
		if err := os.WriteFile(filepath.Join(dir, name), script, mode); err != nil {
			t.Fatal(err)
		}
	}
	write("mariadbd", 0o755)
	write("mariadb-install-db", 0o644)
	if _, err := findInPaths(dir, ""); !errors.Is(err, ErrNoMariaDB) {
		t.Errorf("found %v with one program", err)
	}
	if err := os.Chmod(filepath.Join(dir, "mariadb-install-db"), 0o755); err != nil {
		t.Fatal(err)
	}
	inst, err := findInPaths(dir, "")
	if err != nil || inst.Version != "mariadbd Ver 10.11" ||
		inst.Server != filepath.Join(dir, "mariadbd") || inst.MySQL() {
		t.Errorf("found %+v, %v", inst, err)
	}
}

// MySQL is found where the PATH has no MariaDB, also if Debian's MariaDB is elsewhere. An mysqld
// that is MariaDB's is not taken for it.
func TestFindMySQL(t *testing.T) {
	write := func(version string, names ...string) string {
		dir := t.TempDir()
		for _, name := range names {
			err := os.WriteFile(filepath.Join(dir, name),
				[]byte("#!/bin/sh\necho "+name+" Ver "+version+"\n"), 0o755)
			if err != nil {
				t.Fatal(err)
			}
		}
		return dir
	}
	my := write("8.4.2 for Linux", "mysqld")
	maria := write("10.11.19-MariaDB", "mariadbd", "mysqld", "mariadb-install-db")
	alias := write("10.11.19-MariaDB", "mysqld")
	for _, c := range []struct{ path, more, server string }{
		{my, ":" + maria, filepath.Join(my, "mysqld")},
		{my + ":" + maria, "", filepath.Join(maria, "mariadbd")},
		{alias, ":" + maria, filepath.Join(maria, "mariadbd")},
	} {
		inst, err := findInPaths(c.path, c.more)
		if err != nil || inst.Server != c.server || inst.MySQL() != (c.server == my+"/mysqld") {
			t.Errorf("%s%s: found %+v, %v", c.path, c.more, inst, err)
		}
	}
	if inst, err := findInPaths(alias, ""); !errors.Is(err, ErrNoMariaDB) {
		t.Errorf("found %+v, %v", inst, err)
	}
}
