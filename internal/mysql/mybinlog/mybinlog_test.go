package mybinlog

import (
	"slices"
	"strings"
	"testing"
)

func listCauses(risks []Risk) (causes []string) {
	for _, r := range risks {
		cause, _, _ := strings.Cut(r.What, ":")
		causes = append(causes, cause)
	}
	return causes
}

func TestRecoveryThatCutsCommitsIsARisk(t *testing.T) {
	for version, cuts := range map[string]bool{
		"10.5.29": false, "10.6.2": true, "10.6.18": true, "10.6.19": false, "10.9.8": true,
		"10.11.8": true, "5.5.5-10.11.9": false, "11.0.6": true, "11.1.5": true, "11.1.6": false,
		"11.2.4": true, "11.2.5": false, "11.3.2": true, "11.4.2": true, "11.4.3": false,
		"11.5.1": true, "11.8.9": false, "12.0.2": false, "unknown": true,
	} {
		version += "-MariaDB"
		if got := judgeRecovery(version, "AUTH_MASTER", true); (len(got) > 0) != cuts {
			t.Errorf("the risks of a semisynchronous replica of %s are %q", version, got)
		}
		if got := judgeRecovery(version, "AUTH_MASTER", false); len(got) > 0 {
			t.Errorf("the risks of a plain %s are %q", version, got)
		}
	}
	for _, role := range []string{"IDLE_SLAVE", "ACTIVE_SLAVE"} {
		got := listCauses(judgeRecovery("11.8.9-MariaDB", role, false))
		if !slices.Equal(got, []string{"init-rpl-role is SLAVE"}) {
			t.Errorf("the risks of the role %s are %q", role, got)
		}
	}
}

func TestFilterThatSplitsACommitIsARisk(t *testing.T) {
	for _, c := range []struct{ included, ignored, want string }{
		{"", "", ""},
		{"", "mysql,gavel_test", ""},
		{"gavel,shop", "", ""},
		{"gavel,shop", "gavel", ""},
		{"shop,gavel_test", "", "binlog-do-db omits the database gavel"},
		{"gavel", "", "binlog-do-db omits the database shop"},
		{"", "mysql,gavel", "binlog-ignore-db has the database gavel"},
		{"", "shop", "binlog-ignore-db has the database shop"},
	} {
		got := listCauses(judgeFilters(c.included, c.ignored, "shop"))
		if strings.Join(got, "; ") != c.want {
			t.Errorf("the risks of the filters %+v are %q", c, got)
		}
	}
}
