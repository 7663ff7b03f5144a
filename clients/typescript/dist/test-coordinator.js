"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.startTestCoordinator = startTestCoordinator;
// Runs `gavel dev` as a child process that ends with this process.
const node_child_process_1 = require("node:child_process");
const node_crypto_1 = require("node:crypto");
const node_fs_1 = require("node:fs");
const node_module_1 = require("node:module");
const node_os_1 = require("node:os");
const node_path_1 = require("node:path");
const promises_1 = require("node:timers/promises");
// In milliseconds.
const startTimeout = 120_000;
const stopTimeout = 60_000;
const pollInterval = 20;
const maxOutputBytes = 64 << 10;
const binaryPackage = `bin-${process.platform}-${process.arch}`;
/**
 * Sets up test databases with `gavel dev`, and starts a coordinator for them on a free port of 127.0.0.1. It runs until
 * `stop` is called or this process ends. Only one coordinator can serve a database at a time. The binary comes from the
 * package `@gavel-tx/bin-OS-CPU`, or from the PATH.
 *
 * @param resources The URL of each database by resource name, with the login of an administrator.
 * @param options `applications` has the roles with which the application logs in. Defaults to the roles of the URLs.
 * @throws TypeError if there are no resources, or a URL is missing.
 * @throws Error with gavel's output if gavel cannot start, or is not ready within 120 seconds.
 */
async function startTestCoordinator(resources, options = {}) {
    if (Object.keys(resources).length === 0)
        throw new TypeError("resources must name at least one database");
    const flags = (options.applications ?? []).map((role) => `--application=${role}`);
    // The application's GAVEL_ variables describe another coordinator.
    const env = Object.fromEntries(Object.entries(process.env).filter(([name]) => !name.startsWith("GAVEL_")));
    for (const [i, [name, url]] of Object.entries(resources).entries()) {
        if (!url)
            throw new TypeError(`resource ${name} has no URL`);
        // Other users can read a command line, and the URL may contain a password.
        env[`ADMIN_URL_${String(i)}`] = url;
        flags.push(`--resource=${name}=env:ADMIN_URL_${String(i)}`);
    }
    const dev = new DevProcess(flags, env);
    let stopped;
    return { url: await dev.awaitReady(), stop: () => (stopped ??= dev.stop()) };
}
class DevProcess {
    // A pipe would fill up while the event loop is blocked, and would break gavel's shutdown after this process was killed.
    #output = openUnlinkedFile();
    #child;
    /** How the process has ended. */
    #ending;
    constructor(flags, env) {
        const args = ["dev", "--grpc=127.0.0.1:0", "--http=127.0.0.1:0", "--watch-stdin", ...flags];
        this.#child = (0, node_child_process_1.spawn)(findBinary(), args, { env, stdio: ["pipe", this.#output, this.#output] });
        this.#child.on("exit", (code, signal) => (this.#ending = `exited with status ${String(code ?? signal)}`));
        this.#child.on("error", ({ message }) => {
            this.#ending = `could not run (${message}); install the file gavel-tx-${binaryPackage}-*.tgz, or put gavel on the PATH`;
        });
        this.#child.unref();
    }
    async awaitReady() {
        const findURL = () => /export GAVEL_URL=(\S+).*^ready in/ms.exec(this.#readTail())?.[1];
        const url = await poll(startTimeout, () => this.#ending ?? findURL());
        if (url && !this.#ending)
            return url;
        const error = this.#describeFailure(this.#ending ?? `was not ready within ${String(startTimeout / 1000)} seconds`);
        await this.#terminate();
        (0, node_fs_1.closeSync)(this.#output);
        throw error;
    }
    async stop() {
        const ending = await this.#terminate();
        const error = this.#child.exitCode === 0 ? undefined : this.#describeFailure(ending);
        (0, node_fs_1.closeSync)(this.#output);
        if (error)
            throw error;
    }
    async #terminate() {
        this.#child.stdin?.destroy();
        const ending = await poll(stopTimeout, () => this.#ending);
        if (ending)
            return ending;
        this.#child.kill("SIGKILL");
        return `did not stop within ${String(stopTimeout / 1000)} seconds`;
    }
    #describeFailure(event) {
        return new Error([`gavel dev ${event}`, this.#readTail()].filter(Boolean).join(":\n"));
    }
    #readTail() {
        const tail = Buffer.alloc(maxOutputBytes);
        const start = Math.max(0, (0, node_fs_1.fstatSync)(this.#output).size - tail.length);
        return tail.toString("utf8", 0, (0, node_fs_1.readSync)(this.#output, tail, 0, tail.length, start));
    }
}
/** Returns the first result of `check`, or undefined after the timeout. It reads no clock, because tests fake clocks. */
async function poll(timeout, check) {
    for (let waited = 0; waited < timeout; waited += pollInterval) {
        const result = check();
        if (result)
            return result;
        await (0, promises_1.setTimeout)(pollInterval);
    }
    return undefined;
}
function openUnlinkedFile() {
    const path = (0, node_path_1.join)((0, node_os_1.tmpdir)(), `gavel-dev-${(0, node_crypto_1.randomUUID)()}.log`);
    const file = (0, node_fs_1.openSync)(path, "wx+", 0o600);
    (0, node_fs_1.unlinkSync)(path);
    return file;
}
/** Searches from the working directory and from the main script, because this module may be linked or bundled. */
function findBinary() {
    const name = `@gavel-tx/${binaryPackage}`;
    return ["package.json", ...process.argv.slice(1, 2)]
        .flatMap((file) => (0, node_module_1.createRequire)((0, node_path_1.resolve)(file)).resolve.paths(name) ?? [])
        .map((modules) => (0, node_path_1.join)(modules, name, "bin", "gavel"))
        .find(node_fs_1.existsSync) ?? "gavel";
}
