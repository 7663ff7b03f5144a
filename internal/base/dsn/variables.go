package dsn

import (
	"slices"
	"strings"

	"github.com/gavel-tx/gavel/internal/base/usertext"
)

// checkVariables refuses a URL in which a part is a variable that was not expanded. A password may
// contain any text, so only whole parts count. A command can use variables.
func checkVariables(text string) error {
	if strings.HasPrefix(strings.ToLower(text), "kv:") {
		return nil // usertext.ExpandPath checks its directory
	}
	text, _, _ = strings.Cut(text, PasswordCommandParam)
	isDelimiter := func(r rune) bool { return strings.ContainsRune(":/@?&=", r) }
	parts := strings.FieldsFunc(text, isDelimiter)
	if strings.HasPrefix(text, "$") || slices.ContainsFunc(parts, isBracedVariable) {
		return variableError()
	}
	return nil
}

// isBracedVariable reports whether a text is ${NAME}. $NAME could be a password.
func isBracedVariable(text string) bool {
	_, ok := usertext.VariableName(text)
	return ok && strings.HasPrefix(text, "${")
}

func variableError() error {
	return usertext.Errorf(
		"Put the whole URL into a variable and give env:NAME, or keep the password "+
			"in a file that "+PasswordFileParam+" names.",
		"variables are not expanded within a URL")
}
