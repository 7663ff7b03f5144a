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
	"github.com/gavel-tx/gavel/internal/testutil/rig"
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
	fault  rig.Fault
	line   line
}

// String returns the name that -only matches.
func (s scenario) String() string { return fmt.Sprintf("%s/%s/%s", s.target, s.fault, s.line.name) }

// hidesBankB reports whether applications can reach bankB while the coordinators cannot.
func (s scenario) hidesBankB() bool { return s.target == theSidecar || s.target == theRoute }

func listScenarios() (all []scenario) {
	add := func(t target, faults []rig.Fault, lines ...string) {
		for _, f := range faults {
			for _, name := range lines {
				all = append(all, scenario{t, f, line{name: name}})
			}
		}
	}
	lasting := []rig.Fault{rig.Killed, rig.Paused, rig.CutOff}
	every := append([]rig.Fault{rig.Restarted}, lasting...)
	// A peer's log is in its application, so recovery needs a restart.
	add(theApplication, []rig.Fault{rig.Restarted}, atomikos, narayana, narayanaJournal)
	add(theApplication, []rig.Fault{rig.Killed}, listClients()...)
	add(theApplication, []rig.Fault{rig.Paused, rig.CutOff},
		append(listClients(), atomikos, narayana)...)
	add(theOwner, lasting, listClients()...)
	add(theSidecar, every, goGavel)
	add(theRoute, []rig.Fault{rig.CutOff}, goGavel)
	add(theDatabase, lasting, goGavel, atomikos, narayana)
	add(theLogServer, every, goGavel)
	add(theEtcdLeader, lasting, goGavel)
	return all
}

func (b *benchmark) selectScenarios() []scenario {
	return slices.DeleteFunc(listScenarios(),
		func(s scenario) bool { return !b.only.MatchString(s.String()) })
}

// quietAfterKill delays the next set-up, because the short times after a kill depend on the CPU.
const quietAfterKill = 2 * time.Second

// measureRecovery prints the rows that were measured even if others fail.
func (b *benchmark) measureRecovery(ctx context.Context) error {
	if err := b.useTemplate(ctx); err != nil {
		return err
	}
	return errors.Join(b.measureFaults(ctx), b.measureEvents(ctx), b.writeVersions(ctx))
}

func (b *benchmark) measureFaults(ctx context.Context) error {
	scenarios := b.selectScenarios()
	if len(scenarios) == 0 {
		return nil
	}
	results, errs := make([]*trial, len(scenarios)), make([]error, len(scenarios))
	var trials sync.WaitGroup
	loaded := make(chan struct{}, b.parallel)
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
				results[i], errs[i] = b.measureScenario(ctx, s, onFault, onIdle)
			})
			<-settingUp.Done()
			if s.fault == rig.Killed || s.fault == rig.Restarted {
				pause.For(ctx, quietAfterKill)
			}
		}
	}
	trials.Wait()
	fmt.Fprintf(b.Report, recoveryHeading, b.observation.Seconds(), b.parallel)
	results = slices.DeleteFunc(results, func(t *trial) bool { return t == nil })
	for _, t := range keepSlowestClients(results) {
		b.AddRow(t.formatRow()...)
	}
	return errors.Join(errs...)
}

func (b *benchmark) measureScenario(
	ctx context.Context, s scenario, onFault, onIdle func(),
) (*trial, error) {
	t := trial{scenario: s, benchmark: b}
	stop, err := t.startRig(ctx, s.String())
	if err == nil {
		err = errors.Join(t.run(ctx, onFault, onIdle), stop(), t.writeTransfers())
	}
	if err != nil {
		log.Printf("%s has failed; the error follows the table", s)
		return nil, fmt.Errorf("%s: %w", s, err)
	}
	log.Print(strings.Join(t.formatRow(), " | "))
	return &t, nil
}
