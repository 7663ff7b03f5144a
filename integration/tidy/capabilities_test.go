package tidy

import (
	"path"
	"regexp"
	"strings"
	"testing"
)

// The compiler checks gavel's forwarding types against the interfaces in these lists. A type
// assertion with any other interface could fail unnoticed.
func TestOptionalInterfacesAreListedForTheCompiler(t *testing.T) {
	assertion := regexp.MustCompile(
		`(?:\b(?:coordinator|decider)\.\(|requireCapability\[)(?:\w+\.)?(\w\w+)`)
	for dir, list := range map[string]string{
		"internal/coordinator/server": readFile(t, "internal/node/backend.go") +
			readFile(t, "internal/base/capability/coordinator.go"),
		"client": readFile(t, "coordinator/replica/replica.go"),
	} {
		found := 0
		for _, file := range listSources(t) {
			if path.Dir(file) != dir || strings.HasSuffix(file, "_test.go") {
				continue
			}
			for _, m := range assertion.FindAllStringSubmatch(readFile(t, file), -1) {
				found++
				if !regexp.MustCompile(`\n\t(\w+\.)?` + m[1] + `\n`).MatchString(list) {
					t.Errorf("%s looks for %s; list it as package capability describes", file, m[1])
				}
			}
		}
		if found == 0 {
			t.Errorf("%s has no type assertion that this test recognizes", dir)
		}
	}
}
