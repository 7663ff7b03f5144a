package check

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
)

// status is how bad something is. The values are the exit codes of Nagios.
type status int

const (
	statusOK status = iota
	statusWarning
	statusCritical
	statusUnknown
)

func (s status) String() string {
	return [...]string{"OK", "WARNING", "CRITICAL", "UNKNOWN"}[s]
}

// MarshalText makes JSON have the word.
func (s status) MarshalText() ([]byte, error) { return []byte(s.String()), nil }

// result is one check. The JSON is part of the contract.
type result struct {
	Check    string  `json:"check"`
	Resource string  `json:"resource,omitempty"`
	Status   status  `json:"status"`
	Value    float64 `json:"value"`
	Unit     string  `json:"unit,omitempty"`
	Warn     float64 `json:"warn,omitempty"`
	Crit     float64 `json:"crit,omitempty"`
	Text     string  `json:"text"`
}

func applyThresholds(r result) result {
	switch {
	case r.Value >= r.Crit:
		r.Status = statusCritical
	case r.Value >= r.Warn:
		r.Status = statusWarning
	}
	return r
}

func sortedKeys(of map[string]float64) []string { return slices.Sorted(maps.Keys(of)) }

func worstStatus(found []result) status {
	worst := statusOK
	for _, r := range found {
		// A known fault is worse than an unknown state.
		switch {
		case worst == statusOK, worst == statusUnknown && r.Status != statusOK:
			worst = r.Status
		case r.Status != statusUnknown:
			worst = max(worst, r.Status)
		}
	}
	return worst
}

// format is the shape of the answer.
type format string

const (
	formatNagios     format = "nagios"
	formatJSON       format = "json"
	formatPrometheus format = "prometheus"
)

// String is the name of the format, as Set takes it.
func (f *format) String() string { return string(*f) }

// Type names the values in help texts.
func (f *format) Type() string { return "nagios|json|prometheus" }

// Set accepts the name of a format.
func (f *format) Set(s string) error {
	switch format(s) {
	case formatNagios, formatJSON, formatPrometheus:
		*f = format(s)
		return nil
	}
	return fmt.Errorf("must be one of nagios, json, prometheus (got %q)", s)
}

// write prints the results, and returns the exit code that readers of the format expect.
func (f format) write(w io.Writer, found []result) error {
	worst := worstStatus(found)
	switch {
	case f == formatNagios:
		fmt.Fprintln(w, formatNagiosLine(worst, found))
		return exit.Silent(exit.Code(worst))
	case f == formatPrometheus:
		return writeMetrics(w, found)
	}
	if err := ui.WriteJSON(w, found); err != nil {
		return err
	}
	switch {
	case worst == statusOK:
		return nil
	case found[0].Status != statusOK: // No owner was found.
		return exit.Silent(exit.Unreachable)
	}
	return exit.Silent(exit.Failure)
}

// formatNagiosLine returns the answer for Nagios: what is wrong, and after a bar the values with
// their limits.
func formatNagiosLine(worst status, found []result) string {
	var wrong, values []string
	for _, r := range found {
		if r.Status == worst && worst != statusOK && !slices.Contains(wrong, r.Text) {
			wrong = append(wrong, r.Text)
		}
		name := strings.TrimSuffix(r.Check+"_"+r.Resource, "_")
		value := fmt.Sprintf("'%s'=%.1f%s", name, r.Value, r.Unit)
		if r.Crit > 0 {
			value += fmt.Sprintf(";%g;%g", r.Warn, r.Crit)
		}
		values = append(values, value)
	}
	if worst == statusOK {
		wrong = []string{found[0].Text}
	}
	text := strings.ReplaceAll(strings.Join(wrong, "; "), "|", "/") // a bar begins the values
	return fmt.Sprintf("GAVEL %s - %s | %s", worst, text, strings.Join(values, " "))
}

// writeMetrics writes the results in the text format of Prometheus.
func writeMetrics(w io.Writer, found []result) error {
	var status, value strings.Builder
	for _, r := range found {
		labels := fmt.Sprintf("{check=%q,resource=%q}", r.Check, r.Resource)
		fmt.Fprintf(&status, "gavel_check_status%s %d\n", labels, r.Status)
		fmt.Fprintf(&value, "gavel_check_value%s %g\n", labels, r.Value)
	}
	_, err := fmt.Fprintf(w, "# HELP gavel_check_status 0 OK, "+
		"1 WARNING, 2 CRITICAL, 3 UNKNOWN.\n"+
		"# TYPE gavel_check_status gauge\n%s# HELP gavel_check_value What was compared with "+
		"the limits.\n# TYPE gavel_check_value gauge\n%s", &status, &value)
	return err
}
