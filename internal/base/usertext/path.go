package usertext

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// ExpandPath is a path in which ~ stands for the home directory, as in a shell. Shells leave it
// alone in --data=~/gavel and kv:~/store, and never see a file, and a directory called ~ is never
// meant. A URL is refused, and is not repeated: it may hold a password. So is a variable that
// was not expanded.
func ExpandPath(path string) (string, error) {
	if scheme, _, ok := strings.Cut(path, "://"); ok && !strings.ContainsRune(scheme, '/') {
		return "", errors.New("the value must be the path of a file or directory, not a URL")
	}
	rest, ok := strings.CutPrefix(path, "~")
	if !ok {
		return path, CheckExpanded(path)
	}
	if rest != "" && !os.IsPathSeparator(rest[0]) {
		return "", errors.New("only ~/, the home directory of this user, is supported: write the " +
			"whole path")
	}
	home, err := os.UserHomeDir()
	if err != nil {
		return "", fmt.Errorf("the home directory for ~ is not known (%w): write the whole path",
			err)
	}
	path = filepath.Join(home, rest)
	return path, CheckExpanded(path)
}
