package tier

import "slices"

// commands is the folder of the packages of the binary.
const commands = "cmd/gavel/internal/"

// Table has a row for each package with tests. Packages start in this order, so the slow ones come
// first.
func Table() []Row {
	return slices.Concat(slowRows(), sdkRows(), racedRows(), mixedRows(), gateRows(), quickRows())
}

// slowRows are the packages that take most of the gate's time.
func slowRows() []Row {
	return []Row{
		{Package: "integration/clients", Tier: Gate, Except: Tests{Soak: `TestContract
			TestEveryMutant TestLongStorm TestJavaChecksOn* TestJavaPackage TestJavaCopiedFiles
			TestPlainPsycopg2 TestPythonMisuse TestTypeScriptMistakes
			TestBarrierAtTheCoordinator TestServerWithoutPositions`}},
		// Only a run of all its tests fails for a fault that never happened.
		{Package: "integration/crash", Tier: Gate},
		{Package: "integration/cluster", Tier: Gate, Except: Tests{Soak: "TestUpgradeOf*"}},
		{Package: "integration/explore", Tier: Quick, Except: Tests{Sized: "TestScenarios"}},
		{Package: "integration/mutants", Tier: Quick,
			Except: Tests{Gate: "TestSampledMutants", Soak: "TestEveryMutant"}},
		{Package: "examples", Tier: Gate, Except: Tests{Quick: "TestSamples* TestLinks",
			Soak: "TestReplicasSurviveKillsInTurn TestSetUpPageWith* TestSecuredClients"}},
		{Package: "integration/versions", Tier: Gate, Except: Tests{Soak: "TestEach*"}},
		{Package: "integration/deploy/ha", Tier: Gate,
			Except: Tests{Soak: "TestReleases TestFullCompose"}},
		{Package: "integration/reads", Tier: Gate,
			Except: Tests{Soak: `TestStrictReadsWithoutLocalTransactions TestGuardedIncrements*
				TestRandomWritersShowNothingRuledOut`}},
		{Package: "integration/edges", Tier: Gate},
		{Package: "integration/text", Tier: Gate,
			Except: Tests{Soak: "TestMisplacedPassword* TestPasswordInAnyForm*"}},
		{Package: "integration/deploy/install", Tier: Gate,
			Except: Tests{Soak: "TestGitURL TestClone"}},
		{Package: "integration/released", Tier: Gate},
		{Package: "integration/libraries", Tier: Gate},
		{Package: "integration/libraries/brokers", Tier: Gate,
			Except: Tests{Soak: `TestKafkaOutageIsNoRefusal TestKafkaPartitions
				TestKafkaThatHangsHoldsNoRelay TestKafkaLogins`}},
		{Package: "integration/deploy/image", Tier: Gate},
		{Package: "participant/mysql", Tier: Gate},
		{Package: "participant/mysql/xabranch", Tier: Gate},
		{Package: "integration/cluster/storm", Tier: Soak},
		{Package: "internal/testutil/apphost", Tier: Soak},
		{Package: commands + "lab/drill", Tier: Soak, Except: Tests{Gate: "TestSampleOfIncidents"}},
		{Package: commands + "lab/bench/shared", Tier: Soak},
		{Package: commands + "lab/bench/reads", Tier: Soak},
	}
}

// sdkRows are the drivers of the SDK, which the gate runs under the race detector.
func sdkRows() []Row {
	return []Row{
		{Package: "client/pgxtx", Tier: Quick, Race: Quick},
		{Package: "client/grpctx", Tier: Gate, Race: Gate},
		{Package: "client/httptx", Tier: Gate, Race: Gate},
		{Package: "client/connecttx", Tier: Gate, Race: Gate},
		// Most of its tests run at PostgreSQL and at MariaDB.
		{Package: "client/sqltx", Tier: Gate, Race: Gate, Except: Tests{Quick: `TestPure* TestCommit
			TestOneDatabase TestReader TestRollsBack TestTextThatEndsTheBranch TestALostAnswer
			TestAStragglerIsCutOff TestOutside TestASerializationFailure TestRowsThatNobodyCloses
			TestAPanicGoesOn TestReadOpensSnapshots`}},
	}
}

// racedRows are the other quick packages that the gate also runs under the race detector.
func racedRows() []Row {
	return rows(Row{Tier: Quick, Race: Quick},
		"client/remote", "client/gaveltest", "client", "client/internal/branches",
		"client/internal/callfields", "client/internal/lockwatch",
		"coordinator/deadlock", "coordinator/server", "coordinator/server/access",
		"cmd/gavel/internal/outbox/relay", "participant/remote", "participant/service",
		"participant/session", "proto/wire/transport")
}

// mixedRows are the other packages with special rules.
func mixedRows() []Row {
	return []Row{
		{Package: "txlog", Tier: Quick, Except: Tests{Sized: "TestEveryCrash",
			Gate: "TestUnderFire TestBitFlips TestEveryZeroedSector"}},
		{Package: "coordinator/protocol", Tier: Quick, Except: Tests{Sized: "TestRandomReads"}},
		{Package: "integration/sim", Tier: Quick,
			Except: Tests{Sized: "TestFixedWorlds", Soak: "TestFreshWorlds"}},
		{Package: "integration/sim/owners", Tier: Quick,
			Except: Tests{Sized: "TestFixedWorlds TestSameSeedSameWorld",
				Soak: "TestFreshWorlds TestFlawsAreNoticed"}},
		{Package: commands + "server/console", Tier: Quick,
			Except: Tests{Gate: "TestBrowser TestMessagesPage TestStalePagesSaySo",
				Soak: "TestChartsAndFailedStepsFitAPhone"}},
		{Package: commands + "server/issuer", Tier: Quick, Except: Tests{
			Gate: "TestKubernetesTokensProveNames",
			Soak: "TestBrowserBehindAProxy TestKeycloakTokensProveNames"}},
		{Package: "txlog/pglog", Tier: Gate, Except: Tests{Soak: `TestKeysLevelOff
			TestTakeoverWithMillionsOfKeys TestKilledMoveKeepsEveryKey TestAdoptionForgetsKeys*
			TestKeyStoreBelievesNoReplacedPrimary TestEvent* TestFault* TestLogContract
			TestMoveMayBeInterrupted TestAdoptionMayBeInterrupted TestBadServerIsRefused
			TestAppendsBesideOld* TestLoadBesideOld*`}},
		{Package: "coordinator/replica", Tier: Gate,
			Except: Tests{Soak: "TestOpenNamesAnOwnerThatCannotBeReached TestRolling*"}},
		{Package: "cmd/gavel/outbox", Tier: Gate},
		{Package: commands + "testing/groups", Tier: Gate,
			Except: Tests{Soak: "TestAnswersOfMany* TestKillsAtEveryStep TestFullLockTable*"}},
		{Package: "participant/postgres", Tier: Quick, Except: Tests{
			Gate: "TestManagedServerWithout* TestManagedTransfers* TestManagedDeclaration*",
			Soak: `TestManagedHistory* TestManagedFailover* TestManagedRecall* TestManagedSession*
				TestManagedServerHolds*`}},
		{Package: commands + "testing/rotation", Tier: Soak,
			Except: Tests{Gate: "TestBranchesAreFinishedWithTheNewPassword"}},
		{Package: "internal/etcdkv", Tier: Gate,
			Except: Tests{Soak: "TestEveryEtcd TestOldestEtcd"}},
		{Package: "internal/testutil/kubehost", Tier: Soak},
		{Package: commands + "command/setup/initialize", Tier: Soak, Except: Tests{
			Quick: "TestCoordinatorURL*",
			Gate:  "TestMissingLog* TestExistingRole* TestEachStep* TestMistakes*"}},
		{Package: commands + "command/setup/witness", Tier: Gate,
			Except: Tests{Soak: "TestRestoredEtcdIsRefused"}},
		{Package: commands + "command/log", Tier: Gate, Except: Tests{Soak: `TestAccept*
			TestLostLogIs*
			TestStandbySurvivesOutageOfTheLog TestDoctorFindsFaultsOfTheLogsServer
			TestMoveSurvivesKillAtEachWrite`}},
		{Package: commands + "config/reach", Tier: Gate,
			Except: Tests{Soak: `TestSharedLogNamesItsOwner
			TestEveryCommandFindsItsCoordinatorAlike`}},
		{Package: commands + "command/bench", Tier: Gate,
			Except: Tests{Soak: "TestWhole TestLoss TestDefaultReport*"}},
		{Package: commands + "lab/bench", Tier: Quick, Except: Tests{Gate: "TestDatabases*"}},
	}
}

func gateRows() []Row {
	return rows(Row{Tier: Gate},
		commands+"command/recover", commands+"testing/alerts", commands+"command/coordinator",
		commands+"command/dev", commands+"command/doctor",
		commands+"command/setup/markers", commands+"command/outbox", commands+"command/participant",
		commands+"command/setup/schema", commands+"command/snapshot", commands+"command/tx",
		commands+"config/place", commands+"server/telemetry",
		commands+"testing/quiet", "examples/messages",
		"examples/payment", "examples/group",
		commands+"command/setup/fence", commands+"config/dbsetup",
		"integration/owner", "integration/pooler",
		"integration/report", "integration/soak", "integration/sql", "integration/standby",
		"internal/etcdhost", "participant/mysql/mariahost", "participant/postgres/pghost",
		"participant/postgres/pgsession", "participant/service/pgjournal",
		"txlog/etcdlog/etcdclient", "internal/testutil/testdb")
}

func quickRows() []Row {
	return rows(Row{Tier: Quick},
		"coordinator", commands+"server/serve", "txlog/etcdlog",
		"participant/kv", commands+"lab/demo", "cmd/gavel", commands+"command/setup/access",
		commands+"command/audit", commands+"command/setup/certs", commands+"command/check",
		commands+"command/cli", commands+"command/debug", commands+"command/exec",
		commands+"command/kv", commands+"command/lock", commands+"command/resource",
		commands+"command/top", commands+"config/checkup", commands+"config/resource",
		commands+"config/authority",
		commands+"config/scrape", commands+"config/settings", commands+"lab/bench/distance",
		commands+"lab/bench/plot", commands+"lab/child", commands+"outbox/broker",
		commands+"packaging/build", commands+"packaging/pages", commands+"packaging/release",
		commands+"server/groups",
		commands+"server/access", commands+"term/exit", commands+"term/input", commands+"term/ui",
		commands+"term/txref", commands+"term/keys",
		commands+"command/status", "coordinator/health",
		commands+"testing/clitest", "coordinator/core", "coordinator/metrics",
		"coordinator/oteltrace", "coordinator/record",
		"coordinator/protocol/internal/locktable", "coordinator/protocol/internal/readtracker",
		"coordinator/server/web", "examples/seats",
		"integration/deploy/compose", "integration/crash/purse", "integration/crash/teller",
		"integration/cycles", "integration/locks", "integration/runtier", "integration/tidy",
		"internal/dbserver", "internal/guess", "internal/keytable", "internal/pause",
		"internal/serverlog", "internal/standby", "internal/subprocess",
		"internal/testutil/overlay",
		"internal/testutil/proxy", "internal/testutil/testmain", "internal/testutil/tier",
		"participant/internal/check", "participant/internal/conformance",
		"participant/internal/disk", "participant/internal/fence",
		"participant/internal/sqlresource", "participant/participanttest",
		"participant/postgres/pgbranch", "participant/service/boltjournal",
		"participant/service/servicetest", "participant/witness", "proto/wire",
		"proto/wire/diagnosis", "txlog/etcdlog/etcdtest", "internal/testutil/kvtest",
		"txlog/vfs", "txn")
}

// rows returns a copy of the row for each package.
func rows(like Row, packages ...string) []Row {
	all := make([]Row, len(packages))
	for i, pkg := range packages {
		all[i] = like
		all[i].Package = pkg
	}
	return all
}
