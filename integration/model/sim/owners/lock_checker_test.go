package owners

import (
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/integration/model/locks"
)

// TestJudge: a checker that never complains proves nothing.
func TestJudge(t *testing.T) {
	a := locks.Call{Name: "x", Session: "a", Token: 5,
		Answer: locks.Yes, Begun: 1, Ended: 2, Until: 20}
	b := locks.Call{Name: "x", Session: "b", Token: 6,
		Answer: locks.Yes, Begun: 3, Ended: 30, Until: 50}
	release := locks.Call{Act: locks.Release, Name: "x", Session: "a", Asked: 5,
		Answer: locks.Yes, Begun: 4, Ended: 5}
	early, same, lower := b, b, b
	early.Ended, same.Token, lower.Token = 6, 5, 4
	held := locks.Call{Name: "x", Session: "b", Answer: locks.Held, Begun: 3, Ended: 30}
	again := locks.Call{Act: locks.Renew, Name: "x", Session: "a", Asked: 5, Token: 5,
		Answer: locks.Yes, Begun: 40, Ended: 41}
	unanswered := locks.Call{Name: "x", Session: "a", Begun: 1, Ended: locks.Never}
	for name, c := range map[string]struct {
		calls []locks.Call
		want  string
	}{
		"one after the other":            {[]locks.Call{a, b}, ""},
		"one after the other's release":  {[]locks.Call{a, release, early}, ""},
		"held by one without an answer":  {[]locks.Call{unanswered, held}, ""},
		"too early":                      {[]locks.Call{a, early}, "two hold the lock at once"},
		"one token for two":              {[]locks.Call{a, same}, "token 5 is given twice"},
		"a lower token":                  {[]locks.Call{a, lower}, "no order"},
		"held by nobody":                 {[]locks.Call{held}, "no order"},
		"renewed when another had it":    {[]locks.Call{a, b, again}, "no order"},
		"held after the release was yes": {[]locks.Call{a, release, held}, ""},
	} {
		if got := locks.Judge(c.calls, false); !strings.Contains(got, c.want) ||
			c.want == "" && got != "" {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}
