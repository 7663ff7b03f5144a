package wire_test

import (
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protojson"

	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
)

// Released copies of examples/curl/transfer.sh take the first object in a branch for its owner.
// JSON has the fields in the order of their declaration.
func TestOwnerIsFirstObjectOfBranch(t *testing.T) {
	t.Parallel()
	text, err := protojson.Marshal(&gavelv1.Branch{
		At: &gavelv1.Evidence{}, Owner: &gavelv1.Owner{Role: "gavel_owner"}})
	if err != nil || !strings.Contains(strings.Split(string(text), "{")[2], "gavel_owner") {
		t.Errorf("%s (%v)", text, err)
	}
}
