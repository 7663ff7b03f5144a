package checkup

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/resource"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/settings"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/internal/base/adoption"
	"github.com/gavel-tx/gavel/internal/coordinator/core"
	"github.com/gavel-tx/gavel/internal/logstore/etcdkv"
	"github.com/gavel-tx/gavel/participant/witness"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txlog/pglog"
)

func TestFixesHaveQuotedValues(t *testing.T) {
	set := settings.Coordinator{Data: "etcd://e/log?ca=a&key=b"}
	const place = "'etcd://e/log?ca=a&key=b'"
	full := etcdkv.Member{Address: "http://e:1", Version: "3.6.1", Size: 99, InUse: 99, Quota: 100}
	var down resource.Opened
	down.Target.Kind, down.Target.DSN = resource.KindPostgres, "postgres://u@db:6000/d"
	for _, c := range [][2]string{
		{witnessErrorFinding(set, adoption.ErrReplaced, true).Fix, "gavel log stat " + place},
		{witnessErrorFinding(set, &witness.ObjectionError{}, true).Fix, "gavel log adopt " + place},
		{logErrorFinding("log", set.Data, errors.New("`gavel log adopt PLACE`")).What, place},
		{CheckKeyRate(set.Data, time.Hour)[0].What, "gavel log move " + place},
		{CheckDiskSpace("/my log", txlog.Info{Bytes: 99}, 0)[0].Fix, "df -h '/my log'  #"},
		{checkExpiry(time.Time{}, time.Time{}, "/my cert").Fix, "-in '/my cert'"},
		{checkMember(full)[1].Fix, "\netcdctl defrag --endpoints http://e:1"},
		{checkOtherRoles(pglog.Status{OtherRoles: []string{"app"}})[0].Fix, `\dp gavel.log_*`},
		{describeErrorFinding(down, errors.New("refused")).Fix, "pg_isready -h db -p 6000  #"},
		{core.LossRepair("-a"), "acknowledge --reason TEXT -- -a"},
	} {
		if !strings.Contains(c[0], c[1]) {
			t.Errorf("%q lacks %q", c[0], c[1])
		}
	}
}

func TestFixIsCompletedInEachFormat(t *testing.T) {
	root, cmd := &cobra.Command{Use: "gavel"}, &cobra.Command{Use: "recover"}
	root.AddCommand(cmd)
	for _, name := range []string{"config", "restored", "resource", "data"} {
		cmd.Flags().String(name, "", "")
	}
	if err := cmd.Flags().Set("config", "/my file"); err != nil {
		t.Fatal(err)
	}
	for _, format := range []ui.Format{ui.Table, ui.JSON} {
		var out strings.Builder
		io := ui.IO{Out: &out, Err: &out, Getenv: func(string) string { return "" },
			Suggest: &ui.Suggester{}}
		io.Suggest.Bind(cmd)
		err := Print(io, format, []Finding{Fail("log", core.LossRepair("a"), "lost")})
		io.NewLogger(map[ui.Format]string{ui.Table: "text", ui.JSON: "json"}[format], 0).
			Error("lost", "fix", core.LossRepair("a"))
		const want = "gavel recover --restored a --config '/my file'  #"
		if err != nil || strings.Count(out.String(), want) != 2 {
			t.Errorf("%s, %v; want %s", &out, err, want)
		}
	}
}
