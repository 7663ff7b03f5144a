// typeorm-transactional keeps the current entity manager and its hooks in a storage driver. Each decorated call passes a
// dispatcher to the driver's `run`. The dispatcher reads the current manager, and switches on the call's propagation. It then
// synchronously runs the method, or stores new hooks and calls `DataSource.transaction`.
import { EventEmitter } from "node:events";

import { hasName, listLoadedModules } from "../base/library.js";
import type { Library } from "../base/library.js";
import { patchMethod } from "../base/patch.js";
import { currentContext, runDetached } from "../core/context.js";
import type { Route } from "../core/context.js";
import { findRoute, hasLeft, recordHandle } from "./route.js";

export const library = {
  title: "typeorm-transactional", packageName: "typeorm-transactional", minimumVersion: "0.5",
  names: {
    "index.js": ["Propagation.REQUIRES_NEW", "getDataSourceByName"],
    "storage/driver/async-local-storage/index.js": listDriverMethods("AsyncLocalStorageDriver"),
    "storage/driver/cls-hooked/index.js": listDriverMethods("ClsHookedDriver"),
  },
} satisfies Library;

const sourceMark = "@transactional/data-source";
const managerPrefix = `${sourceMark}/`;
const hooksKey = "@transactional/hook";

interface Api {
  readonly Propagation: Record<string, string | undefined>;
  getDataSourceByName(name: string): { transaction(...args: unknown[]): Promise<unknown> } | undefined;
}

interface Driver {
  get(key: string): object | null | undefined;
  set(key: string, value: object | null): void;
  run(callback: () => unknown): unknown;
}

/** The state of the dispatcher that is running. */
interface Dispatch {
  /** Set in a dry run. */
  readonly probe?: { key: string; isMatch: boolean };
  /** The transaction whose outcome the call's hooks wait for. */
  readonly joins?: Route;
  /** The transaction that the call's new transaction must be separate from. */
  leaves?: Route | undefined;
  /** The manager that the dispatcher must see, although it runs outside that manager's transaction. */
  suspends?: object | null | undefined;
}

let dispatch: Dispatch = {};
const checkedSources = new WeakSet();

function listDriverMethods(type: string): string[] {
  return ["get", "set", "run"].map((method) => `${type}.prototype.${method}`);
}

/** Patches the library if the program has loaded it, and reports whether it has. */
export function patchTransactional(): boolean {
  const modules = Object.entries(library.names).map(([file, names]) =>
    listLoadedModules(library.packageName, "dist", ...file.split("/")).filter((found) => names.every((name) => hasName(found, name))));
  if (modules.some((copies) => copies.length !== 1)) return false;
  const [api, ...drivers] = modules.flat() as [Api, ...Record<string, { prototype: Driver }>[]];
  for (const { prototype } of drivers.flatMap((module) => Object.values(module))) patchDriver(api, prototype);
  return true;
}

/**
 * Fails the transaction, and throws a TypeError, if the library manages a data source and cannot be patched. Its hooks would
 * not wait for the outcome, and every propagation would join.
 */
export function checkTransactional(source: object, route: Route): void {
  if (!(sourceMark in source) || checkedSources.has(source)) return;
  if (!patchTransactional()) {
    const reason = `${library.title} cannot take part; load one copy of version ${library.minimumVersion}, outside any bundle`;
    route.fail(reason);
    throw new TypeError(reason);
  }
  checkedSources.add(source);
}

function patchDriver(api: Api, prototype: Driver): void {
  patchMethod(prototype, "get", (get, [key]) => {
    const { probe, suspends } = dispatch;
    if (probe) probe.key = key;
    dispatch.suspends = undefined;
    const value = get();
    return suspends ?? (hasLeft(value) ? null : value);
  });
  patchMethod(prototype, "set", (set, [key, value]) => {
    if (value && findSourceRoute(api, key)) recordHandle(value);
    set(key, key === hooksKey && dispatch.joins ? deferHooks(dispatch.joins, value as EventEmitter) : value);
  });
  patchMethod(prototype, "run", (run, [callback], driver) => {
    if (dispatch.probe) return void (dispatch.probe.isMatch = true);
    // A dry run is safe only if the callback takes its cases from the enumeration.
    if (!String(callback).includes("Propagation.REQUIRES_NEW")) return run();
    return run(() => currentContext().ambient ? runDispatcher(api, driver, callback) : withDispatch({}, callback));
  });
}

function findSourceRoute(api: Api, key: string): Route | undefined {
  const source = findSource(api, key);
  return source && findRoute(source);
}

function findSource(api: Api, key: string): ReturnType<Api["getDataSourceByName"]> {
  return key.startsWith(managerPrefix) ? api.getDataSourceByName(key.slice(managerPrefix.length)) : undefined;
}

function runDispatcher(api: Api, driver: Driver, dispatcher: () => unknown): unknown {
  const { key, isMatch: requiresNew } = probePropagation(api, dispatcher, "REQUIRES_NEW");
  const [source, route] = [findSource(api, key), findSourceRoute(api, key)];
  if (!source || !route) return withDispatch({}, dispatcher);
  if (requiresNew) {
    patchMethod(source, "transaction", separateIfRequired);
    return withDispatch({ leaves: route }, dispatcher);
  }
  if (["NOT_SUPPORTED", "NEVER"].some((name) => probePropagation(api, dispatcher, name).isMatch)) {
    return withDispatch({ suspends: driver.get(key) }, () => runDetached(dispatcher));
  }
  return withDispatch({ joins: route }, dispatcher);
}

/** The isolation level is unknown until the dispatcher calls `DataSource.transaction`. */
function separateIfRequired(transaction: () => Promise<unknown>, [first]: unknown[]): Promise<unknown> {
  const { leaves } = dispatch;
  dispatch.leaves = undefined;
  return leaves ? leaves.runSeparately(() => transaction(), typeof first === "string" ? first : undefined) : transaction();
}

/**
 * Tests a call for a propagation. The options are in a closure from before `register`, so only a dry run can show them. In
 * that run, only one case of the switch can match, and that case ends at the driver's `run`.
 */
function probePropagation({ Propagation }: Api, dispatcher: () => unknown, name: string): NonNullable<Dispatch["probe"]> {
  const [saved, probe] = [{ ...Propagation }, { key: "", isMatch: false }];
  try {
    for (const key of Object.keys(saved)) Propagation[key] = key === "REQUIRES_NEW" ? saved[name] : undefined;
    withDispatch({ probe }, dispatcher);
  } finally {
    Object.assign(Propagation, saved);
  }
  return probe;
}

function withDispatch(state: Dispatch, run: () => unknown): unknown {
  const outer = dispatch;
  dispatch = state;
  try {
    return run();
  } finally {
    dispatch = outer;
  }
}

/** Returns the emitter for the program's hooks. The library fires its own emitter at the end of the decorated call. */
function deferHooks(route: Route, original: EventEmitter): EventEmitter {
  const hooks = new EventEmitter().setMaxListeners(original.getMaxListeners());
  const isDeferred = route.deferHook((outcome) => {
    if (outcome.kind === "committed") hooks.emit("commit");
    if (outcome.kind === "rolled back") hooks.emit("rollback", outcome.error);
    hooks.emit("end", outcome.kind === "committed" ? undefined : outcome.error);
  });
  return isDeferred ? hooks : original;
}
