package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/gavel-tx/gavel/internal/base/pause"
)

// target is the part that fails. The values appear in the report.
type target string

const (
	theApplication target = "application"
	theOwner       target = "owner"
	theSidecar     target = "sidecar"
	// theRoute leads from the coordinators to bankB.
	theRoute      target = "route"
	theDatabase   target = "database"
	theLogServer  target = "log-server"
	theEtcdLeader target = "etcd-leader"
)

// scenario is a row of the table.
type scenario struct {
	target target
	fault  fault
	line   line
}

// String returns the name that -only matches.
func (s scenario) String() string { return fmt.Sprintf("%s/%s/%s", s.target, s.fault, s.line.name) }

// hidesBankB reports whether applications can reach bankB while the coordinators cannot.
func (s scenario) hidesBankB() bool { return s.target == theSidecar || s.target == theRoute }

func listScenarios() (all []scenario) {
	add := func(t target, faults []fault, lines ...string) {
		for _, f := range faults {
			for _, name := range lines {
				all = append(all, scenario{t, f, line{name: name}})
			}
		}
	}
	lasting := []fault{killed, paused, cutOff}
	every := append([]fault{restarted}, lasting...)
	// A peer's log is in its application, so recovery needs a restart.
	add(theApplication, []fault{restarted}, atomikos, narayana, narayanaJournal)
	add(theApplication, []fault{killed}, listClients()...)
	add(theApplication, []fault{paused, cutOff}, append(listClients(), atomikos, narayana)...)
	add(theOwner, lasting, listClients()...)
	add(theSidecar, every, goGavel)
	add(theRoute, []fault{cutOff}, goGavel)
	add(theDatabase, lasting, goGavel, atomikos, narayana)
	add(theLogServer, every, goGavel)
	add(theEtcdLeader, lasting, goGavel)
	return all
}

func (r *rig) selectScenarios() []scenario {
	return slices.DeleteFunc(listScenarios(),
		func(s scenario) bool { return !r.only.MatchString(s.String()) })
}

// quietAfterKill delays the next set-up, because the short times after a kill depend on the CPU.
const quietAfterKill = 2 * time.Second

// measureRecovery prints the rows that were measured even if others fail.
func (r *rig) measureRecovery(ctx context.Context) error {
	if err := r.useTemplate(ctx); err != nil {
		return err
	}
	scenarios := r.selectScenarios()
	rows, errs := make([][]string, len(scenarios)), make([]error, len(scenarios))
	var trials sync.WaitGroup
	loaded := make(chan struct{}, r.parallel)
	// The peers start first, because their recovery takes minutes.
	for _, usesGavel := range []bool{false, true} {
		for i, s := range scenarios {
			if s.line.usesGavel() != usesGavel || ctx.Err() != nil {
				continue
			}
			loaded <- struct{}{}
			// A set-up needs much CPU time, so only one runs at a time.
			settingUp, onFault := context.WithCancel(ctx)
			onIdle := sync.OnceFunc(func() { <-loaded })
			trials.Go(func() {
				defer onFault()
				defer onIdle()
				rows[i], errs[i] = r.measureScenario(ctx, s, onFault, onIdle)
			})
			<-settingUp.Done()
			if s.fault == killed || s.fault == restarted {
				pause.For(ctx, quietAfterKill)
			}
		}
	}
	trials.Wait()
	fmt.Fprintf(r.Report, recoveryHeading, r.observation.Seconds(), r.parallel)
	for _, row := range rows {
		if row != nil {
			r.AddRow(row...)
		}
	}
	return errors.Join(append(errs, r.writeVersions(ctx))...)
}

func (r *rig) measureScenario(
	ctx context.Context, s scenario, onFault, onIdle func(),
) (row []string, err error) {
	t := trial{scenario: s, deployment: r.newDeployment(s.String(), layout{hasLinks: true,
		hasCoordinators: s.line.usesGavel(), hasSidecar: s.target == theSidecar,
		hasEtcd: s.target == theEtcdLeader})}
	if err := errors.Join(t.run(ctx, onFault, onIdle), t.writeTransfers()); err != nil {
		log.Printf("%s has failed; the error follows the table", s)
		return nil, fmt.Errorf("%s: %w", s, err)
	}
	row = t.formatRow()
	log.Print(strings.Join(row, " | "))
	return row, nil
}
