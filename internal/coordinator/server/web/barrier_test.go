package web_test

import (
	"context"
	"net/http"
	"slices"
	"testing"

	"github.com/gavel-tx/gavel/internal/coordinator/server/web"
	"github.com/gavel-tx/gavel/txn"
)

// awaiter is a fake that lets every barrier pass.
type awaiter struct {
	fake

	branches []txn.BranchNo
}

func (a *awaiter) AwaitCommits(_ context.Context, b txn.Barrier) error {
	a.branches = append(a.branches, b.Branch)
	return nil
}

func TestBarrierNeedsBranchOrCalls(t *testing.T) {
	a := &awaiter{}
	s := site(t, a, web.Options{})
	for fields, want := range map[string]int{
		`"branch": 2`: http.StatusOK, `"calls": true`: http.StatusOK,
		`"branch": 0`: http.StatusBadRequest, `"branch": 65538`: http.StatusBadRequest,
		`"branch": 1, "calls": true`: http.StatusBadRequest,
	} {
		request := `{"transactionId": "` + txn.NewID(7, 1).String() + `", ` + fields + `}`
		if code, body := post(t, s, "AwaitCommits", request); code != want {
			t.Errorf("%s: %d %s", fields, code, body)
		}
	}
	if slices.Sort(a.branches); !slices.Equal(a.branches, []txn.BranchNo{0, 2}) {
		t.Errorf("barriers %v", a.branches)
	}
}
