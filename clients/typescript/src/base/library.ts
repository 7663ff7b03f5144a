// A library's next release can rename what it has not documented. So the file of each library declares the names that it
// relies on, and checks them before their use. driver/seams.test.js removes each name in turn.
import { existsSync, readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { join, resolve, sep } from "node:path";

/** What this package needs of a library. A name is a path such as "a.b", or several alternatives such as "a|b". */
export interface Library<Owner extends string = string> {
  readonly title: string;
  readonly packageName: string;
  readonly minimumVersion: string;
  /** The required names, by the object that has them. */
  readonly names: Record<Owner, readonly string[]>;
  /** The names that some working versions, settings or wrappers lack. Only the test checks them. */
  readonly optionalNames?: Record<string, readonly string[]>;
}

/** Throws a TypeError if an object of a library lacks a required name. */
export function checkNames<Owner extends string>(library: Library<Owner>, owner: NoInfer<Owner>, value: unknown): void {
  const missing = library.names[owner].find((name) => !hasName(value, name));
  if (missing) throw unsupportedVersion(library, missing.replaceAll("|", " or "));
}

export function hasName(value: unknown, name: string): boolean {
  return name.split("|").some((path) => hasPath(value, path.split(".")));
}

function hasPath(value: unknown, [key = "", ...rest]: string[]): boolean {
  const owner = Object(value) as Record<string, unknown>;
  return key in owner && (rest.length === 0 || hasPath(owner[key], rest));
}

export function unsupportedVersion({ title, packageName, minimumVersion }: Library, missing: string): TypeError {
  const manifest = findPackageFile(packageName, "package.json");
  const version = manifest && (JSON.parse(readFileSync(manifest, "utf8")) as { version?: string }).version;
  return new TypeError(
    `${version ? `${title} ${version}` : `this version of ${title}`} cannot join, because it has no ${missing}: gavel needs ` +
      `${title} ${minimumVersion} or newer; install a version that docs/reference/libraries.md lists`,
  );
}

/** Searches from the working directory and from the main script, because this module may be linked or bundled. */
export function findPackageFile(packageName: string, file: string): string | undefined {
  return ["package.json", ...process.argv.slice(1, 2)]
    .flatMap((start) => createRequire(resolve(start)).resolve.paths(packageName) ?? [])
    .map((modules) => join(modules, packageName, file))
    .find(existsSync);
}

/** A program may have loaded several copies of a class, and this package may be unable to import any of them. */
export function listLoadedPrototypes(...path: string[]): unknown[] {
  return listLoadedModules(...path).map((exports) => (exports as { prototype?: unknown }).prototype);
}

/** Returns the exports of each loaded CommonJS module whose file ends with a path. */
export function listLoadedModules(...path: string[]): unknown[] {
  const suffix = ["", ...path].join(sep);
  return Object.entries(createRequire(process.execPath).cache)
    .filter(([file]) => file.endsWith(suffix))
    .map(([, module]): unknown => module?.exports);
}
