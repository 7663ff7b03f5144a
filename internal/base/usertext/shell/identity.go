package shell

import (
	"slices"
	"strings"
)

// AcceptIdentityCondition says when to run the command of [AcceptIdentity].
const AcceptIdentityCondition = "check its URL, and only if it was upgraded or replaced on " +
	"purpose, stop all coordinators and accept it"

// AcceptIdentity returns the words of the command that accepts the new databases of resources. The
// caller adds the flags that name the log and the databases.
func AcceptIdentity(resources []string) []string {
	return []string{"gavel", "recover", "--apply", "--accept-identity",
		strings.Join(slices.Sorted(slices.Values(resources)), ",")}
}
