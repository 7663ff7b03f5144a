"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.Registry = void 0;
const index_js_1 = require("./adapters/index.js");
const installed = new WeakSet();
/** The pools that an application has registered with one client. */
class Registry {
    /** The pool or library instance of each resource. */
    sources = new Map();
    /** The resource of each routing key. */
    resources = new Map();
    add(resource, source) {
        if (this.sources.get(resource) === source)
            return;
        if (this.sources.has(resource))
            throw new TypeError(`${resource} is already registered with another pool`);
        const routing = (0, index_js_1.routingOf)(source);
        const other = this.resources.get(routing.key);
        if (other !== undefined)
            throw new TypeError(`the pool for ${resource} is already registered as ${other}`);
        if (!installed.has(routing.key))
            routing.install();
        installed.add(routing.key);
        this.sources.set(resource, source);
        this.resources.set(routing.key, resource);
    }
}
exports.Registry = Registry;
