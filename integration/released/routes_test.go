//go:build integration || soak

package released

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"google.golang.org/protobuf/reflect/protoreflect"

	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
)

// TestRoutesStay: probes, scrapers and clients that speak JSON find what they ask for.
func TestRoutesStay(t *testing.T) {
	listing("routes.txt", routes(t),
		planted{"GET /livez = ", "GET /gone = served\nGET /livez = ", "GET /gone is gone"},
		planted{"GET /readyz = ", "GET /statusz = x\nGET /readyz = ", "/statusz was x, is served"},
	).check(t)
}

// routes asks a coordinator for everything that it might serve over HTTP.
func routes(t *testing.T) string {
	t.Helper()
	address := coordinate(t, nil)
	all := []string{"GET /livez", "GET /metrics", "GET /readyz", "GET /debug/pprof/goroutine",
		"GET /debug/pprof/heap", "GET /debug/pprof/profile?seconds=1", "GET /ownerz",
		"GET /statusz"}
	for _, page := range []string{"", "transactions", "in-doubt", "resources", "coordinators",
		"audit", "docs", "login", "messages", "locks"} {
		all = append(all, "GET /console/"+page)
	}
	for _, file := range []protoreflect.FileDescriptor{gavelv1.File_gavel_v1_transaction_proto,
		gavelv1.File_gavel_v1_admin_proto, gavelv1.File_gavel_v1_lock_proto} {
		for i := range file.Services().Len() {
			methods := file.Services().Get(i).Methods()
			for j := range methods.Len() {
				all = append(all, "POST "+pathOf(methods.Get(j)))
			}
		}
	}
	var b strings.Builder
	for _, route := range all {
		method, where, _ := strings.Cut(route, " ")
		status, contentType := send(t, method, address+where, "{}")
		// The generated code lets a server compile without the handler of a call.
		if status == http.StatusNotImplemented {
			t.Errorf("%s has no handler", route)
		}
		// What is asked for in vain is no transaction, which JSON says, or no route.
		json := strings.HasPrefix(contentType, "application/json")
		if status != http.StatusNotFound || json {
			fmt.Fprintf(&b, "%s = served\n", route)
		}
	}
	return b.String()
}

func pathOf(m protoreflect.MethodDescriptor) string {
	return fmt.Sprintf("/%s/%s", m.Parent().FullName(), m.Name())
}
