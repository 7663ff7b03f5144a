// Package rig runs a gavel installation for tests and benchmarks. `gavel init` sets it up, so
// neither applications nor coordinators are superusers.
//
//	Load ──▶ coordinators ──▶ log: a directory, PostgreSQL or etcd
//	  │           │ directly, or through sidecars
//	  └──────▶ databases ◀── Audit compares their rows with the Ledger
//
// A test package calls [Share] once, and each test calls [New]:
//
//	func TestMain(m *testing.M) { testmain.Run(m, rig.Share()) }
//
//	r := rig.New(t, rig.Config{Log: rig.LogInEtcd, Coordinators: 2})
//	load := r.StartLoad(ctx, client.New(r.Conn), 4)
//	rig.Must(t, r.Ledger.AwaitCommits(ctx, 10))
//	r.Coordinators[0].Kill()
//	rig.Must(t, r.Ledger.AwaitCommits(ctx, 10))
//	load.Stop()
//	rig.Must(t, r.Audit(ctx, r.Conn))
//
// Without [Config.Coordinators], Conn is nil. [Rig.OpenEmbedded] runs a coordinator in the test.
//
// Each installation has its own databases and log. Servers and their roles are shared, so a test
// that stops a server, or changes its settings or roles, needs [DatabaseConfig.Private].
//
// Programs call [Start] and [Rig.Close] instead, and share nothing.
package rig
