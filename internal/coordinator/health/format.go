package health

import (
	"fmt"
	"strings"
	"time"
)

// formatSince formats a time in UTC, and adds its age for readers in other time zones.
func formatSince(since, now time.Time) string {
	layout, age := "15:04:05 UTC", now.Sub(since)
	if age >= 12*time.Hour {
		layout = "Jan 2 15:04 UTC"
	}
	if age < time.Second {
		return since.UTC().Format(layout)
	}
	return since.UTC().Format(layout) + ", " + formatDuration(age) + " ago"
}

func formatDuration(d time.Duration) string {
	switch {
	case d < time.Minute:
		return fmt.Sprintf("%d s", d/time.Second)
	case d < 2*time.Hour:
		return fmt.Sprintf("%d min", d/time.Minute)
	case d < 48*time.Hour:
		return fmt.Sprintf("%d h", d/time.Hour)
	}
	return fmt.Sprintf("%d days", d/(24*time.Hour))
}

// formatCount returns n with the singular or plural phrase.
func formatCount(n int, one, many string) string {
	if n == 1 {
		return "1 " + one
	}
	return fmt.Sprintf("%d %s", n, many)
}

// maxNames is how many names a sentence lists.
const maxNames = 3

// formatNames joins names for use in a sentence. names must not be empty.
func formatNames(names []string) string {
	last := len(names) - 1
	switch {
	case last == 0:
		return names[0]
	case len(names) > maxNames:
		return fmt.Sprintf("%s and %d others", strings.Join(names[:maxNames-1], ", "),
			len(names)-maxNames+1)
	}
	return strings.Join(names[:last], ", ") + " and " + names[last]
}
