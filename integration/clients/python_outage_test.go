//go:build integration || soak

package clients

import (
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/languages"
	"github.com/gavel-tx/gavel/internal/testutil/proxy"
)

// nameUnusedDatabase names both banks during an outage of the second.
const nameUnusedDatabase = `
import sys, gavel, psycopg
url, a, b, account = sys.argv[1:]
def debit(tx):
    tx.join("bank_a", psycopg.connect(a)).execute(
        "UPDATE acct SET bal = bal - 30 WHERE id = %s", [account])
with gavel.connect(url=url.split(","), connect_timeout=60) as client:
    client.run(debit, "bank_a", "bank_b", retries=0)
    try:
        with client.transaction("bank_a", "bank_b") as tx:
            debit(tx)
            tx.join("bank_b", psycopg.connect(b))
    except gavel.Refused as error:
        print(error.reason, error.retryable)
`

func TestPythonOutageRefusesOnlyRealUse(t *testing.T) {
	t.Parallel()
	w, dir := newWorld(t), copyClient(t, t.TempDir(), pythonClient)
	python := languages.PythonEnvironment(t, root)
	check := func(c *trial) {
		for _, method := range []string{"BeginTransaction", "EnlistBranch"} {
			c.intercept(method, func(x *exchange) {
				if names, _ := x.request["resources"].([]any); slices.Contains(names, any(bankB)) {
					refuseForOutage(x)
				}
			})
		}
		got := languages.Output(t, "env", pythonPath(dir), python, "-c", nameUnusedDatabase,
			strings.Join(c.front.urls, ","), dsn(w.direct, bankA), dsn(w.direct, bankB), c.account)
		if !strings.Contains(got, "RESOURCE_UNAVAILABLE True") {
			c.errorf("the use of the database ended with %q, want a retryable refusal", got)
		}
		c.expectChanges(-30, 0)
	}
	c := w.newTrial(pythonClient.libraries[0], nil, &party{size: 1}, hang)
	if err := c.try(behaviour{check: check}); err != nil {
		t.Fatal(err)
	}
}

// connectLateInDjango opens its second connection before that database joins.
const connectLateInDjango = `
import os, sys, urllib.parse, urllib.request
os.environ["GAVEL_URL"], a, b, account, locked = sys.argv[1:]
import django, gavel
from django.conf import settings
from django.db import connections, transaction
def describe(dsn):
    url = urllib.parse.urlsplit(dsn)
    return {"ENGINE": "gavel.django.postgresql", "HOST": url.hostname, "PORT": url.port,
        "USER": url.username, "PASSWORD": url.password, "NAME": url.path[1:],
        "GAVEL_RESOURCE": url.path[1:]}
settings.configure(DATABASES={"default": describe(a), "second": describe(b)})
django.setup()
try:
    with transaction.atomic():
        connections["default"].cursor().execute(
            "UPDATE acct SET bal = bal - 30 WHERE id = %s", [account])
        urllib.request.urlopen(locked).close()
        connections["second"].cursor().execute("SELECT 1")
except gavel.Aborted as error:
    print(error.resource, error.reason, error.retryable)
`

func TestDjangoFreesRowsWhileItConnects(t *testing.T) {
	t.Parallel()
	w, dir := newWorld(t), copyClient(t, t.TempDir(), pythonClient)
	check := func(c *trial) {
		route := c.routeToBankB()
		defer func() { c.must(route.Close()) }()
		var watcher sync.WaitGroup
		defer watcher.Wait()
		locked := c.call(func() {
			route.Silence(proxy.ToTarget)
			c.intercept("BeginTransaction", refuseForOutage)
			watcher.Go(func() {
				c.awaitFree(bankA)
				route.Resume(proxy.ToTarget)
			})
		})
		got := languages.Output(t, "env", pythonPath(dir), languages.PythonEnvironment(t, root),
			"-c", connectLateInDjango, strings.Join(c.front.urls, ","), dsn(w.direct, bankA),
			c.settings.Databases[bankB], c.account, locked.URL)
		if !strings.Contains(got, "bank_b RESOURCE_UNAVAILABLE True") {
			c.errorf("the wait ended with %q, want a retryable error about bank_b", got)
		}
		c.expectChanges(0, 0)
	}
	c := w.newTrial(pythonClient.libraries[0], nil, &party{size: 1}, hang)
	if err := c.try(behaviour{check: check}); err != nil {
		t.Fatal(err)
	}
}
