package dsn

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"strings"
	"unicode"

	"github.com/gavel-tx/gavel/internal/base/userfile"
	"github.com/gavel-tx/gavel/internal/base/usertext"
)

// The parameters of a postgres or mysql URL that say where its password comes from.
const (
	passwordParamPrefix  = "gavel_password_"
	PasswordFileParam    = passwordParamPrefix + "file"
	PasswordCommandParam = passwordParamPrefix + "command"
)

// PasswordSource is the file or the command that the password of a URL comes from, or neither.
type PasswordSource struct {
	file    string
	command *passwordCommand
}

// CutPasswordSource removes the parameters about the password from q, the query of u. It reads no
// file and runs no command.
func CutPasswordSource(u URL, q url.Values) (s PasswordSource, err error) {
	files, commands := q[PasswordFileParam], q[PasswordCommandParam]
	q.Del(PasswordFileParam)
	q.Del(PasswordCommandParam)
	switch n := len(files) + len(commands); {
	case n == 0:
	case n > 1 || u.Password != "" || q.Has("password"):
		err = usertext.Errorf("Remove the others.",
			"a URL must have only one of a password, %s and %s",
			PasswordFileParam, PasswordCommandParam)
	case len(commands) == 1:
		s.command, err = parsePasswordCommand(commands[0])
	default:
		if s.file, err = usertext.ExpandPath(files[0]); err != nil || s.file == "" {
			err = usertext.Errorf("", "%s must be the path of a file", PasswordFileParam)
		}
	}
	return s, err
}

// Get reads the file or runs the command. It returns "" if there is neither.
func (s PasswordSource) Get(ctx context.Context) (string, error) {
	switch {
	case s.command != nil:
		return s.command.get(ctx)
	case s.file != "":
		return ReadPasswordFile(s.file)
	}
	return "", nil
}

// Stop ends a run of the command that is under way, and waits for its end.
func (s PasswordSource) Stop() {
	if s.command != nil {
		s.command.stop()
	}
}

// ReadPasswordFile returns the password in a file that gavel_password_file names.
func ReadPasswordFile(path string) (string, error) {
	// Opening a pipe would wait for its writer.
	if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() {
		return "", fmt.Errorf("the password file %s is not a regular file", path)
	}
	body, err := userfile.Read(path, maxFileSize)
	if err != nil {
		return "", fmt.Errorf("read the password file: %w", err)
	}
	password, err := parsePassword(pickPasswordLine(body))
	if err != nil {
		return "", fmt.Errorf("the password file %s %w", path, err)
	}
	return password, nil
}

// pickPasswordLine returns the line with the password, or else the file, for the error.
func pickPasswordLine(body []byte) []byte {
	text, err := usertext.DecodeBOM(body)
	if err != nil {
		return body
	}
	if line, ok := pickValueLine(string(text)); ok {
		return []byte(line)
	}
	return text
}

// parsePassword removes only the end of the line: spaces and quotes can be part of a password.
func parsePassword(body []byte) (string, error) {
	password := strings.TrimRight(string(body), "\r\n")
	switch {
	case len(body) > maxFileSize:
		return "", fmt.Errorf("is longer than %d bytes", maxFileSize)
	case password == "":
		return "", errors.New("is empty")
	case strings.ContainsFunc(password, unicode.IsControl):
		return "", errors.New("must be one line with the password, and nothing else")
	}
	return password, nil
}
