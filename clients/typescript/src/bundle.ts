// A bundle in ES module format has no require() for the modules of Node.js, which the CommonJS build needs. The
// replacement that esbuild generates calls a global require() if there is one, and otherwise throws.
/* eslint-disable @typescript-eslint/no-require-imports */

/** In such a bundle, loads the package with a global require() that exists only during this call. */
export function loadInBundle(modules: { createRequire(path: string): unknown }): void {
  if (canRequire()) return;
  Reflect.set(globalThis, "require", modules.createRequire(process.execPath));
  try {
    require("./index.js");
  } finally {
    Reflect.deleteProperty(globalThis, "require");
  }
}

function canRequire(): boolean {
  try {
    require("node:module");
    return true;
  } catch {
    return false;
  }
}
