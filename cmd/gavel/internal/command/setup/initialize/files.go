package initialize

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/gavel-tx/gavel/internal/logstore"
	"github.com/gavel-tx/gavel/txlog/vfs"
)

// secretPath is that of a file in the directory of secrets.
func (s *setup) secretPath(name string) string {
	return filepath.Join(filepath.Dir(s.file), "secrets", name)
}

// isSecret reports whether a file is in the directory of secrets.
func (s *setup) isSecret(path string) bool { return filepath.Dir(path) == s.secretPath("") }

// exists reports false only if the path is known to be free.
func exists(path string) bool {
	_, err := os.Lstat(path)
	return !errors.Is(err, fs.ErrNotExist)
}

// planSecret stores a line in a file, unless that exists.
func (s *setup) planSecret(sec *section, what, path, line string) {
	if exists(path) {
		sec.keep(what + " in " + path)
		return
	}
	sec.add("store", what+" in "+path, func(context.Context) error {
		if err := s.makeSecretsDir(); err != nil {
			return err
		}
		return createFile(path, line+"\n", nil)
	})
}

// makeSecretsDir also keeps git away from it: the command is often run in a project's clone.
func (s *setup) makeSecretsDir() error {
	if ignore := s.secretPath(".gitignore"); !exists(ignore) {
		return createFile(ignore, "*\n", nil)
	}
	return nil
}

// makeDir makes a directory and its parents, durably.
func makeDir(dir string) error { return logstore.MakeParents(vfs.OS(), filepath.Join(dir, "any")) }

// createFile makes a durable file that only its owner can read, with all of its text or not at all.
// It fails if the file exists. check, if not nil, can refuse the file under its temporary name.
func createFile(path, text string, check func(temp string) error) error {
	return publishFile(path, text, check, os.Link)
}

// publishFile writes a temporary file, and gives it its name by publish.
func publishFile(
	path, text string, check func(temp string) error, publish func(temp, path string) error,
) error {
	dir := filepath.Dir(path)
	if err := makeDir(dir); err != nil {
		return err
	}
	f, err := os.CreateTemp(dir, ".new-")
	if err != nil {
		return err
	}
	defer os.Remove(f.Name())
	_, err = f.WriteString(text)
	if err = errors.Join(err, f.Sync(), f.Close()); err == nil && check != nil {
		err = check(f.Name())
	}
	if err == nil {
		err = publish(f.Name(), path)
	}
	if err != nil {
		return err
	}
	return vfs.OS().SyncDir(dir)
}
