/** In such a bundle, loads the package with a global require() that exists only during this call. */
export declare function loadInBundle(modules: {
    createRequire(path: string): unknown;
}): void;
