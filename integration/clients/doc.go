// Package clients holds the clients of other languages to the contract of
// docs/internals/clients.md. One table of behaviours runs against every library, with PostgreSQL,
// pgbouncer, and two coordinators on one log.
//
//	test ── program ──▶ driver ──▶ library ──▶ PostgreSQL
//	  ▲                  │ └─────▶ client ──▶ front ──▶ coordinator
//	  └───── call ───────┘                   (loses or changes answers)
//
// # Drivers
//
// A driver is a process that runs programs with the libraries of one language. It listens for HTTP
// on loopback, and prints "listening URL" as its first line. GET /versions returns an object with
// the version of each library. POST /run takes a program, and returns its outcomes when all steps
// have ended, also the spawned ones. Programs may run at the same time.
//
//	{"library": "psycopg", "coordinators": [URL…], "patience_ms": 60000,
//	 "connect_timeout_ms": 60000, "global_isolation": "none",
//	 "databases": {"bank_a": "postgres://…", "bank_b": "postgres://…"}, "steps": [STEP…]}
//
// A program may also have these settings:
//
//	plain_commit   true for the client's default; otherwise the driver turns the option off
//	pooler         the databases are behind pgbouncer in transaction mode
//	tls, token     the client's directory of certificates, and its token
//	token_file     the client gets a function that reads the token from this file
//
// At MySQL and MariaDB, Java gets a URL of JDBC. Other drivers get mysql://USER@HOST:PORT/DATABASE,
// and allow several statements in one text. With ?init_command=SQL, each new connection runs it.
//
// If the client refuses its settings, no step runs, and the error is the outcome "client".
//
// The driver keeps clients, connections and pools for later programs with the same settings, and
// uses the last connection first. It replaces only a closed connection, and never cleans one up:
// the next step must meet what the client has left. Pools have the library's defaults, and at least
// three connections.
//
// A step is {"do": KIND, …}. "at" names a resource, and "steps" are inner steps.
//
//	transaction    a block of the client over both databases, with timeout_ms, retries, isolation
//	               and global_isolation. It joins bank_a, then bank_b. A variant names another way
//	               to join: "statements" uses the client's lists of statements; "set-before" first
//	               begins at bank_a with SET LOCAL lock_timeout = '77s', and "level-before" at
//	               REPEATABLE READ; others are ways to be refused. With resources, it names and
//	               joins only those. The libraries in keyedDrivers pass key as the idempotency key
//	join           joins one more resource to the transaction that has this step
//	execute        the client's execute, with key and group. Its steps are sql steps, whose floats
//	               are parameters
//	autocommit     runs text outside a transaction, on the connection of the next transaction
//	local          a transaction of the library alone at one database, which commits
//	locked         a block under the lock of that name, with ttl_ms and wait_ms. It records the
//	               outcome "token", whose message is the token
//	try            catches an error of its steps, and records the outcome under its name
//	add            adds amount to acct.bal of an account. An ORM changes an object, and leaves it
//	               unflushed if it can
//	sql            runs text, which has no parameters
//	fail           throws an error of the application
//	call           gets a URL of the test, and waits for the answer
//	commit         calls the library's commit of the joined connection, or else sends COMMIT
//	rollback       the same for a rollback
//	nested         a nested transaction of the library, or else a savepoint
//	spawn          starts its steps as a task or thread that has the block's connections and
//	               context, and does not wait for them
//	before_commit  registers its steps as a hook of the library
//	after_commit   the same
//	publish        publishes a message: topic, key, payload, headers
//
// The result is {NAME: {"kind": …, "sqlstate": …, "retryable": …, "message": …}}. The kinds are ok,
// application, refused, aborted, in_doubt, heuristic, committed, lock_held, lock_lost and other.
// The driver takes them from the client's errors, as a user would. After a plain commit in doubt,
// "wait_sql" is the error's statement.
//
// # Applications
//
// A driver needs the following only for libraries with the trait in parentheses.
//
// The setting "registered" (ambient) turns on the client's opt-in, with the pools of both banks. A
// transaction then joins nothing itself, and each step takes its handle from the context. A
// transaction may contain another one, and the variant "separate" asks for a separate transaction.
// A join step fails unless it returns the handle that the other steps use. The setting "test_mode"
// (testMode) turns on the client's test mode.
//
//	unjoined    (ambient) runs text directly on the pool or engine, as code without gavel does
//	watch       (outcomeSignals) runs its steps with a listener at bank_a. The message of the
//	            outcome "signals" has a word for each end that the library reports: commit,
//	            rollback
//	fixture     (outerBlocks, testMode) runs its steps inside transactions of the library at both
//	            banks, and rolls those back, as the fixture of a test does
//	view        (atomicRequests) runs its steps as a view behind the middleware. The message of
//	            the outcome "status" is the status of the response
//	interrupt   (interrupts) runs its steps, and throws the application's error at the start of
//	            the client's function call number amount. If that happens, it records the outcome
//	            "interrupted", and may replace its connections
//	request     (callsServices) posts payload to a URL with the client's hook, reads the whole
//	            response, and throws if the status is 400 or above
//	serve       (servesCalls) starts a server with the middleware, once for the program's
//	            settings. The message of the outcome "url" is its URL. The handler runs the steps
//	            of the body {"steps": [STEP…]} on the registered pools, and lets their error
//	            escape
//	respond     sets the status of a view or handler, and a body of amount bytes
//
// With the variant "listener" (beginListeners), the library's listener for the begin of a
// transaction runs SELECT set_config('app.tenant', 'north', true). With the variant "too-old"
// (versionChecks), the library looks older than the minimum.
//
// An outcome has "native" (nativeErrors): "integrity" if the error has the library's class for
// violated constraints, "error" if it has another of the library's classes, and otherwise "".
//
// # Helpers
//
// Each language has a second driver for generated programs of helpers. It speaks the same protocol,
// and uses the entry points and defaults of the guides. With the setting "control", the program
// runs on separate pools without gavel.
//
//	transaction  gavel's block over both databases. The control only runs its steps
//	helper       the library's own transaction at one database. Directly inside a connection step
//	             at that database, it uses that connection. Otherwise it takes a new connection.
//	             With key, a listener for the library's begin event sets app.tenant locally
//	connection   holds a connection of the pool without a transaction. With key, listeners for the
//	             pool's events set app.tenant at the start, and reset it at the end
//	sql          runs text on the innermost helper or connection at that database, or else on the
//	             pool. Each {NAME} in the text stands for the message of that outcome. With
//	             name, the text returns one value, which becomes the message of an outcome
//	savepoint    the library's savepoint in the innermost helper
//	parallel     runs each of its steps concurrently, waits for all, and throws the first error
//	pause        lets other tasks run for amount milliseconds
//	try, fail    as above, with the kinds ok, application and other
package clients
