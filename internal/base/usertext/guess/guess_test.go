package guess

import "testing"

func TestClosest(t *testing.T) {
	words := []string{"init", "verify", "dump", "stat", "adopt", "resource", "accept-foreign"}
	for typed, want := range map[string]string{
		"verfy": "verify", "vreify": "verify", "dmup": "dump", "start": "stat",
		"ressource":      "resource",
		"accept-foriegn": "accept-foreign", "int": "init", "zzz": "", "x": "", "": "",
		"completely-else": "", "RESOURCE": "resource", "Accept-Foreign": "accept-foreign",
	} {
		if got := Closest(typed, words); got != want {
			t.Errorf("%q: %q, want %q", typed, got, want)
		}
	}
	if got := DidYouMean("verfy", words); got != `Did you mean "verify"?` {
		t.Error(got)
	}
	if got := DidYouMean("zzz", words); got != "" {
		t.Error(got)
	}
}
