package usertext

import (
	"errors"
	"os"
	"regexp"
	"strings"
)

// variablePattern matches a variable as shells, Compose and Kubernetes write it: ${NAME}, also with
// a default, and $(NAME). $NAME counts only in capitals and at the start: elsewhere a $ is common
// in names and passwords.
var variablePattern = regexp.MustCompile(
	`\$\{([A-Za-z_]\w*)(:?[-?=][^}]*)?\}|\$\(([A-Za-z_]\w*)\)|^\$([A-Z_][A-Z0-9_]*)\b`)

// HasVariable reports whether a text contains a variable that a shell would have expanded.
func HasVariable(text string) bool { return variablePattern.MatchString(text) }

// VariableName returns NAME if the whole text is ${NAME}, $(NAME) or $NAME.
func VariableName(text string) (name string, ok bool) {
	m := variablePattern.FindStringSubmatch(text)
	if m == nil || m[0] != text || m[2] != "" {
		return "", false
	}
	return m[1] + m[3] + m[4], true
}

// CheckExpanded refuses a value with a variable in it, which would become the name of a directory
// or of a host. It accepts a path if a file or directory with the variable in its name exists.
func CheckExpanded(text string) error {
	at := variablePattern.FindStringIndex(text)
	if at == nil {
		return nil
	}
	rest, _, _ := strings.Cut(text[at[1]:], "/")
	if _, err := os.Lstat(text[:at[1]] + rest); err == nil {
		return nil
	}
	return errors.New("variables are not expanded here: write the value itself, or give it as a " +
		"flag in a shell; a whole URL can be env:NAME, and the home directory is ~/")
}
