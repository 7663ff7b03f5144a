package xabranch_test

import (
	"testing"

	"github.com/gavel-tx/gavel/participant/mysql/xabranch"
)

func TestStatementsAreClassified(t *testing.T) {
	for text, want := range map[string]struct {
		commit  string
		changes bool
	}{
		"": {},
		"(select @@version) union select 'a@b; drop'":                  {},
		"# drop\n-- drop\n/* drop */ update t set s = 'it\\'s; drop';": {},
		"rollback to s":                                         {},
		"select 'unclosed\\":                                    {},
		"select 1 into @n":                                      {"", true},
		"do get_lock('a', 0)":                                   {"", true},
		"create temporary table t (i int)":                      {"", true},
		"set statement max_statement_time = 1 for do 1":         {"", true},
		"set statement max_statement_time = 1 for drop table t": {"SET", true},
		"set @@autocommit = 1":                                  {"SET", true},
		"create table temporary (i int)":                        {"CREATE", true},
		"do 1--1; commit":                                       {"COMMIT", true},
		"do 1; rollback":                                        {"ROLLBACK", true},
		"/*!40000 truncate t */":                                {"TRUNCATE", true},
	} {
		commit, changes := xabranch.FindCommit(text), xabranch.MayChangeSession(text)
		if commit != want.commit || changes != want.changes {
			t.Errorf("%q: got %q and %t, want %+v", text, commit, changes, want)
		}
	}
}
