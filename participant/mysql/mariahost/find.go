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

// ErrNoMariaDB is returned if neither a MariaDB nor a MySQL server is installed.
var ErrNoMariaDB = errors.New("mariahost: no MariaDB server found on this host: install " +
	"mariadb-server-core and mariadb-client-core, or put mariadbd, or mysqld of MySQL, on the PATH")

// Installation is a set of server programs.
type Installation struct {
	// Server and Install are mariadbd and mariadb-install-db. For MySQL, Server is mysqld and
	// Install is empty: mysqld creates the data directory itself.
	Server, Install string
	// Version is the output of the server's --version option.
	Version string
}

// MySQL reports whether the servers are MySQL, not MariaDB.
func (i Installation) MySQL() bool { return i.Install == "" }

// debianPath lists Debian's program directories, which are not on every user's PATH.
const debianPath = ":/usr/sbin:/usr/bin"

// Find searches the PATH for MariaDB and then for MySQL, and finally Debian's directories for
// MariaDB. On Windows it returns an error that wraps [errors.ErrUnsupported].
func Find() (Installation, error) {
	if runtime.GOOS == "windows" {
		return Installation{}, fmt.Errorf("mariahost: %w: gavel cannot start MariaDB or MySQL "+
			"on Windows; connect to a running server", errors.ErrUnsupported)
	}
	return findInPaths(os.Getenv("PATH"), debianPath)
}

func findInPaths(path, more string) (Installation, error) {
	inst := Installation{Server: lookUp(path, "mariadbd")}
	if inst.Server == "" {
		inst.Server = lookUp(path, "mysqld")
		if err := inst.readVersion(); err != nil {
			return Installation{}, err
		}
		// MariaDB installs mysqld as an alias of mariadbd.
		if inst.Server != "" && !strings.Contains(inst.Version, "MariaDB") {
			return inst, nil
		}
	}
	inst = Installation{Server: lookUp(path+more, "mariadbd"),
		Install: lookUp(path+more, "mariadb-install-db")}
	if inst.Server == "" || inst.Install == "" {
		return Installation{}, ErrNoMariaDB
	}
	return inst, inst.readVersion()
}

// lookUp returns the first executable with the given name in the directories of path, or "".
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

// readVersion sets i.Version, unless i.Server is empty.
func (i *Installation) readVersion() error {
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
