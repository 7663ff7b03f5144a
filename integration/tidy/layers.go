package tidy

import "slices"

// binary is the folder of the packages of the binary.
const binary = "cmd/gavel/internal/"

// binaryRows are the layers of the binary. A package may import the library, the layers below its
// own, and the other packages of its layer. Commands are the exception: they do not import each
// other, and only cli imports them.
//
//	command/cli
//	command
//	lab
//	outbox
//	server
//	config
//	term, packaging/build
func binaryRows() []Row {
	term := inBinary("term/...", "packaging/build")
	config := slices.Concat(term, inBinary("config/..."))
	server := slices.Concat(config, inBinary("server/..."))
	outbox := slices.Concat(server, inBinary("outbox/..."))
	lab := slices.Concat(outbox, inBinary("lab/bench", "lab/bench/distance", "lab/child",
		"lab/demo"))
	cli := slices.Concat(lab, inBinary("command/cli"))
	testutil := []string{"internal/testutil/..."}
	return []Row{
		layerRow("packaging/build"),
		layerRow("term/...", term),
		layerRow("config/...", config),
		layerRow("server/...", server),
		layerRow("outbox/...", outbox),
		layerRow("lab/...", lab),
		{Packages: binary + "lab/bench",
			Inside: []string{"client", "client/pgxtx", "client/remote", "coordinator",
				"internal/pause", "internal/pglogin", "internal/pgsettings", "participant/postgres",
				"participant/postgres/pgbranch", "txlog/vfs", "txn"},
			Outside: []string{grpc, pgx, "github.com/HdrHistogram/hdrhistogram-go",
				"github.com/prometheus/procfs"}},
		layerRow("command/...", lab),
		layerRow("command/cli", lab, inBinary("command/...")),
		// The relay for applications, which no other folder could import.
		{Packages: "cmd/gavel/outbox", Inside: slices.Concat(outbox, []string{"participant/login"}),
			Outside: []string{"github.com/prometheus/client_golang"}},
		{Packages: "cmd/gavel", Inside: inBinary("command/cli", "term/...")},

		// Tools and test rigs, which the binary does not link.
		{Packages: binary + "lab/bench/plot", Inside: inBinary("lab/bench"),
			Outside: []string{plots}},
		layerRow("lab/bench/shared", lab, testutil),
		layerRow("lab/drill", cli, testutil),
		layerRow("packaging/...", cli),
		layerRow("testing/...", cli, testutil, inBinary("testing/...")),
	}
}

// layerRow lets packages of the binary import the library, other modules, and the given folders.
func layerRow(packages string, folders ...[]string) Row {
	helpers := []string{"internal/dbserver", "internal/etcdhost", "internal/etcdkv",
		"internal/guess", "internal/keytable", "internal/mysettings", "internal/pause",
		"internal/pgsettings", "internal/serverlog", "internal/span", "internal/standby",
		"internal/mylogin", "internal/pglogin", "internal/pgvalues", "internal/replicatls",
		"internal/pgurl", "internal/subprocess"}
	return Row{Packages: binary + packages, Outside: []string{everything},
		Inside: slices.Concat(publicPackages(), helpers, slices.Concat(folders...))}
}

// publicPackages are the folders of the library.
func publicPackages() []string {
	return []string{"client/...", "coordinator/...", "docs", "participant/...", "proto/...",
		"txlog/...", "txn"}
}

func inBinary(folders ...string) []string {
	paths := make([]string, len(folders))
	for i, folder := range folders {
		paths[i] = binary + folder
	}
	return paths
}
