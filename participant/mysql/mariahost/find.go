package mariahost

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
)

// ErrNoMariaDB says that this host has no server programs, neither of MariaDB nor of MySQL.
var ErrNoMariaDB = errors.New("mariahost: no MariaDB server found on this host: install " +
	"mariadb-server-core and mariadb-client-core, or put mariadbd, or mysqld of MySQL, on the PATH")

// Installation is a set of server programs.
type Installation struct {
	// Server and Install are mariadbd and mariadb-install-db. For MySQL, Server is mysqld and
	// Install is empty: its server makes its data directory itself.
	Server, Install string
	// Version is the text of the server.
	Version string
}

// MySQL reports whether the servers are MySQL, not MariaDB.
func (i Installation) MySQL() bool { return i.Install == "" }

// debian is where Debian keeps the programs, which are not on the PATH of every user.
const debian = ":/usr/sbin:/usr/bin"

// Find looks for MariaDB on the PATH, then for MySQL there, then for MariaDB where Debian keeps it.
// On Windows it returns an error that wraps [errors.ErrUnsupported].
func Find() (Installation, error) {
	if runtime.GOOS == "windows" {
		return Installation{}, fmt.Errorf("mariahost: %w: gavel cannot start MariaDB or MySQL "+
			"on Windows; connect to a running server", errors.ErrUnsupported)
	}
	return find(os.Getenv("PATH"), debian)
}

func find(path, more string) (Installation, error) {
	inst := Installation{Server: lookUp(path, "mariadbd")}
	if inst.Server == "" {
		inst.Server = lookUp(path, "mysqld")
		if err := inst.ask(); err != nil {
			return Installation{}, err
		}
		// MariaDB's own mysqld is another name of mariadbd.
		if inst.Server != "" && !strings.Contains(inst.Version, "MariaDB") {
			return inst, nil
		}
	}
	inst = Installation{Server: lookUp(path+more, "mariadbd"),
		Install: lookUp(path+more, "mariadb-install-db")}
	if inst.Server == "" || inst.Install == "" {
		return Installation{}, ErrNoMariaDB
	}
	return inst, inst.ask()
}

// lookUp returns the first program of a name in the directories of path, or "".
func lookUp(path, name string) string {
	for _, dir := range filepath.SplitList(path) {
		file := filepath.Join(dir, name)
		info, err := os.Stat(file)
		if err == nil && !info.IsDir() && info.Mode()&0o111 != 0 {
			return file
		}
	}
	return ""
}

// ask asks the server, if there is one, for its version.
func (i *Installation) ask() error {
	if i.Server == "" {
		return nil
	}
	out, err := exec.Command(i.Server, "--version").Output()
	if err != nil {
		return fmt.Errorf("mariahost: %s --version: %w", i.Server, err)
	}
	i.Version = strings.TrimSpace(string(out))
	return nil
}
