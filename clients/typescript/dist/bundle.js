"use strict";
// A bundle in ES module format has no require() for the modules of Node.js, which the CommonJS build needs. The
// replacement that esbuild generates calls a global require() if there is one, and otherwise throws.
/* eslint-disable @typescript-eslint/no-require-imports */
Object.defineProperty(exports, "__esModule", { value: true });
exports.loadInBundle = loadInBundle;
/** In such a bundle, loads the package with a global require() that exists only during this call. */
function loadInBundle(modules) {
    if (canRequire())
        return;
    Reflect.set(globalThis, "require", modules.createRequire(process.execPath));
    try {
        require("./index.js");
    }
    finally {
        Reflect.deleteProperty(globalThis, "require");
    }
}
function canRequire() {
    try {
        require("node:module");
        return true;
    }
    catch {
        return false;
    }
}
