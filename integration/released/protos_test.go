//go:build integration || soak

package released

import (
	"path/filepath"
	"strings"
	"testing"
)

// TestProtosStay: clients of every language that were built from the released protos go on working,
// as do those that write JSON. The rules are in proto/buf.yaml.
func TestProtosStay(t *testing.T) {
	const listing = "method: {\n      name: \"ListTransactions\"\n"
	const request = "message_type: {\n    name: \"ListTransactionsRequest\"\n"
	promise{
		file: "protos.txtpb",
		now: func(t *testing.T) string {
			image := filepath.Join(t.TempDir(), "protos.txtpb")
			tool(t, root, 0, "buf", "build", "proto", "--exclude-source-info", "-o", image)
			return load(t, image)
		},
		breaks: func(t *testing.T, old string) []string {
			const found = 100
			image := filepath.Join(t.TempDir(), "protos.txtpb")
			save(t, image, old)
			report := tool(t, root, found, "buf", "breaking", "proto", "--against", image)
			return strings.FieldsFunc(report, func(r rune) bool { return r == '\n' })
		},
		planted: []planted{
			{listing, `method: { name: "Gone" input_type: ".gavel.v1.ListTransactionsRequest"
				output_type: ".gavel.v1.ListTransactionsResponse" } ` + listing, `RPC "Gone"`},
			{request, request + `field: { name: "gone" number: 99 label: LABEL_OPTIONAL
				type: TYPE_STRING json_name: "gone" } `, `field "99" with name "gone"`},
		},
	}.check(t)
}
