package exit

import (
	"regexp"
	"strings"
)

// passwordPattern finds those in URLs: between the user and the host, in a parameter, and in what
// is left of a URL that was cut. After a colon, digits alone are a port.
var passwordPattern = regexp.MustCompile(`(://[^\s/:@"'[]*:)` +
	`(?:[^\s@"']*@|[^\s@"'/,]*[^\s@"'/,0-9][^\s@"'/,]*)` +
	`|((?i:password)=)[^\s&"']+`)

// referencePattern matches a parameter that only says where a password is, as in the place of a
// log. Commands to paste need it.
var referencePattern = regexp.MustCompile(
	"^password=(env:[A-Za-z_][A-Za-z0-9_]*|file:(PATH|[~.]*/.*))([`,.:;].*)?$")

// finalPortPattern matches a port that ends a quoted command or a sentence.
var finalPortPattern = regexp.MustCompile(`^://[^:]*:\d{1,5}` + "[`.:;)]+$")

// redactPasswords takes passwords out of an error. Many errors repeat a value that was given in the
// wrong place, and errors are kept in journals and in the output of builds.
func redactPasswords(text string) string {
	return passwordPattern.ReplaceAllStringFunc(text, func(found string) string {
		if strings.HasSuffix(found, "://HOST:PORT") {
			return found // advice how to write an address
		}
		if referencePattern.MatchString(found) || finalPortPattern.MatchString(found) {
			return found
		}
		parts := passwordPattern.FindStringSubmatch(found)
		if found[len(found)-1] == '@' {
			return parts[1] + "[password]@"
		}
		return parts[1] + parts[2] + "[password]"
	})
}
