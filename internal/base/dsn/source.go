package dsn

import (
	"fmt"
	"log/slog"
	"net/url"
	"regexp"
	"strings"

	"github.com/gavel-tx/gavel/internal/base/userfile"
	"github.com/gavel-tx/gavel/internal/base/usertext"
)

// maxFileSize bounds what a file: reference may hold, in bytes.
const maxFileSize = 16 << 10

// Source is where references are looked up.
type Source struct {
	Getenv   func(string) string
	ReadFile func(string) ([]byte, error)
	// Logger receives a line if a file that is read again cannot be used. Defaults to slog.Default.
	Logger *slog.Logger
}

// Lookup resolves env: and file: references, one step deep: what is found must be a URL itself.
// ${NAME} is env:NAME, and libpq's keyword form is returned as a URL.
func (s Source) Lookup(ref string) (string, error) {
	if name, ok := usertext.VariableName(ref); ok {
		ref = "env:" + name
	}
	text, err := s.resolveRef(ref, "URL")
	if err != nil {
		return "", err
	}
	return ToURL(cutComment(text))
}

// LookupPassword resolves the reference to a password. Other texts are returned unchanged.
func (s Source) LookupPassword(ref string) (string, error) { return s.resolveRef(ref, "password") }

// LookupToken resolves the reference to a token. The token itself is refused: the list of processes
// would show it.
func (s Source) LookupToken(ref string) (string, error) {
	token, err := s.resolveRef(ref, "token")
	if err == nil && token == ref {
		return "", usertext.Errorf("Write env:NAME or file:PATH.", "the value must say where the "+
			"token is, and not be the token")
	}
	return token, err
}

// resolveRef resolves a reference to what, a word for errors.
func (s Source) resolveRef(ref, what string) (string, error) {
	kind, rest, _ := strings.Cut(ref, ":")
	switch strings.ToLower(kind) {
	case "env":
		rest = strings.TrimSpace(rest)
		if name, ok := usertext.VariableName(rest); ok {
			rest = name
		}
		if rest == "" || strings.ContainsAny(rest, "=:/@") {
			return "", usertext.Errorf(
				"For example: env:BANK_A, for a variable that holds the "+what+
					".", "env: must be followed by the name of an environment variable")
		}
		// A file of variables for Docker keeps the quotes that a shell would take off.
		value := usertext.TrimValue(s.Getenv(rest))
		if value == "" {
			return "", usertext.Errorf("Set it to a "+what+".",
				"the environment variable %s is empty",
				rest)
		}
		return value, nil
	case "file":
		return s.readValueFile(rest, what)
	}
	return ref, nil
}

func (s Source) readValueFile(path, what string) (string, error) {
	read := s.ReadFile
	if read == nil {
		read = func(path string) ([]byte, error) { return userfile.Read(path, maxFileSize) }
	}
	path, err := usertext.ExpandPath(path)
	if err != nil {
		return "", usertext.Errorf("", "%v", err)
	}
	body, err := read(path)
	if err != nil {
		return "", &usertext.Error{What: fmt.Sprintf("read a %s from a file: %v", what, err),
			Fix: "Name a file that holds one " + what + ".", Err: err}
	}
	text, err := usertext.DecodeText(body)
	if err != nil {
		return "", usertext.Errorf("", "%s: %v", path, err)
	}
	value := usertext.TrimValue(text)
	if strings.Contains(value, "\n") {
		line, _ := pickValueLine(text)
		value = usertext.TrimValue(line)
	}
	if value == "" || len(body) > maxFileSize {
		return "", usertext.Errorf(
			"Other lines must be empty or begin with #. Next to a comment, put "+
				"a value that begins with # in quotes.",
			"%s must hold one line with a %s", path, what)
	}
	return value, nil
}

// IsReference reports whether a text names a variable or a file.
func IsReference(text string) bool {
	return strings.HasPrefix(text, "env:") || strings.HasPrefix(text, "file:")
}

// Secrets returns the passwords that an address contains or refers to, as far as they can be read.
// The result may contain empty strings.
func (s Source) Secrets(ref string) []string {
	text, _ := s.Lookup(ref)
	u, _ := Parse(text)
	source, _ := CutPasswordSource(u, u.Query())
	stored, _ := ReadPasswordFile(source.file)
	_, rest, _ := strings.Cut(text, "://")
	login, _ := cutLogin(rest)
	_, written, _ := strings.Cut(login, ":")
	if u.Password == "" && u.Scheme == "nats" {
		u.Password = u.User // The user name is a token.
	}
	all := []string{stored, written, u.Password, url.QueryEscape(u.Password),
		url.PathEscape(u.Password)}
	for _, p := range u.Params {
		if p.isSecret() {
			secret, _ := s.LookupPassword(p.Value)
			all = append(all, secret)
		}
	}
	return all
}

// pickValueLine returns the line of a file that is neither blank nor a comment, and reports whether
// there is exactly one. If the file has only one line, that is the value: a secret can begin with
// a #.
func pickValueLine(text string) (line string, ok bool) {
	var lines, values []string
	for line := range strings.FieldsFuncSeq(text, func(r rune) bool {
		return r == '\n' || r == '\r'
	}) {
		if usertext.TrimSpace(line) != "" {
			lines = append(lines, line)
		}
	}
	for _, line := range lines {
		if len(lines) == 1 || !strings.HasPrefix(usertext.TrimSpace(line), "#") {
			values = append(values, line)
		}
	}
	if len(values) != 1 {
		return "", false
	}
	return values[0], true
}

// commentedURL matches a URL that is followed by a comment.
var commentedURL = regexp.MustCompile(`^(\S+://\S+)\s+#(\s.*)?$`)

// endsInPassword matches a URL whose last parameter can contain " # ".
var endsInPassword = regexp.MustCompile(`password\w*=[^&]*$`)

// cutComment removes the comment after a URL. The driver would take it for a part of the name of
// the database.
func cutComment(line string) string {
	if m := commentedURL.FindStringSubmatch(line); m != nil && !endsInPassword.MatchString(m[1]) {
		return usertext.TrimValue(m[1])
	}
	return line
}
