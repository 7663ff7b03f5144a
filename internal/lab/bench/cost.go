package bench

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/prometheus/procfs"
)

// Processes are the processes whose CPU time is measured.
type Processes struct {
	// Application is the process that makes the transfers. Defaults to this process.
	Application int
	// Coordinator is the coordinator process, or 0 if it does not run here.
	Coordinator int
	// Databases are the servers of the databases, as far as they run here. Their children count.
	Databases []int
}

// Cost is processor time in milliseconds, by process. What cannot be measured is not in it.
type Cost map[string]float64

// The processes of a Cost.
const (
	CostApplication = "application"
	CostCoordinator = "coordinator"
	CostDatabases   = "databases"
)

// clockTickMillis is the unit in which Linux counts processor time, in milliseconds.
const clockTickMillis = 10

// ReadCPUTime returns what the processes have used since they began. Without /proc it is nothing.
func (p Processes) ReadCPUTime(proc procfs.FS) Cost {
	for {
		before := p.exitedChildTicks(proc)
		used := p.sumCPUTime(proc)
		// A child that ended meanwhile may count twice, or not at all.
		if p.exitedChildTicks(proc) == before {
			return used
		}
	}
}

func (p Processes) sumCPUTime(proc procfs.FS) Cost {
	used := Cost{}
	all, _ := proc.AllProcs()
	for _, one := range all {
		s, err := one.Stat()
		if err != nil {
			continue // it has just ended
		}
		own := clockTickMillis * float64(s.UTime+s.STime)
		switch {
		case s.PID == cmp.Or(p.Application, os.Getpid()):
			used[CostApplication] = own
		case s.PID == p.Coordinator:
			used[CostCoordinator] = own
		case slices.Contains(p.Databases, s.PID), slices.Contains(p.Databases, s.PPID):
			used[CostDatabases] += own + clockTickMillis*float64(s.CUTime+s.CSTime)
		}
	}
	return used
}

// exitedChildTicks is what the children of database servers had used that have ended.
func (p Processes) exitedChildTicks(proc procfs.FS) (ticks int) {
	for _, pid := range p.Databases {
		if one, err := proc.Proc(pid); err == nil {
			s, _ := one.Stat()
			ticks += s.CUTime + s.CSTime
		}
	}
	return ticks
}

// perTransfer is the cost of one transfer, if so many were made since before.
func (c Cost) perTransfer(before Cost, transfers int) Cost {
	one := Cost{}
	for name, used := range c {
		one[name] = (used - before[name]) / float64(max(1, transfers))
	}
	return one
}

// medianCost has the medians over rounds.
func medianCost(figures []Figure) Cost {
	all := map[string][]float64{}
	for _, f := range figures {
		for name, ms := range f.Cost {
			all[name] = append(all[name], ms)
		}
	}
	median := Cost{}
	for name, values := range all {
		median[name] = SpreadOf(values).Median
	}
	return median
}

// CostTable has a row for each line, and a column for each process that was measured.
func (r *Report) CostTable() (header []string, rows [][]string) {
	header = []string{"line"}
	for _, s := range r.Select(Closed) {
		if s.Clients != r.ReferenceClients() || len(s.Cost) == 0 {
			continue
		}
		row, sum := []string{s.Line}, 0.0
		header = header[:1]
		for _, name := range []string{CostApplication, CostCoordinator, CostDatabases} {
			if ms, measured := s.Cost[name]; measured {
				header = append(header, name)
				row = append(row, fmt.Sprintf("%.2f", ms))
				sum += ms
			}
		}
		if _, measured := s.Cost[CostDatabases]; measured {
			header, row = append(header, "all"), append(row, fmt.Sprintf("%.2f", sum))
		}
		rows = append(rows, row)
	}
	return header, rows
}

func (r *Report) writeCosts(b *strings.Builder) {
	header, rows := r.CostTable()
	if len(rows) == 0 {
		return
	}
	fmt.Fprintf(b, "## Processor time of a transfer at %s, milliseconds\n\n"+
		"By process. An embedded coordinator is a part of the application; databases are all "+
		"processes of their servers.\n\n", FormatClients(r.ReferenceClients()))
	writeTable(b, header, rows)
}
