package wire_test

import (
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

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

// Clients of the JSON API take any body but {} for the response of a gateway. The Python,
// TypeScript and Java clients do so for AwaitCommits, and the Java client for ReleaseLock.
func TestEmptyResponsesHaveNoFields(t *testing.T) {
	t.Parallel()
	for _, response := range []proto.Message{
		&gavelv1.AwaitCommitsResponse{}, &gavelv1.ReleaseLockResponse{},
	} {
		if message := response.ProtoReflect().Descriptor(); message.Fields().Len() != 0 {
			t.Errorf("%s has a field, so existing clients would reject it", message.Name())
		}
	}
}
