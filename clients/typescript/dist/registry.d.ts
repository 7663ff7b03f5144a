/** The pools that an application has registered with one client. */
export declare class Registry {
    /** The pool or library instance of each resource. */
    readonly sources: Map<string, object>;
    /** The resource of each routing key. */
    readonly resources: Map<object, string>;
    add(resource: string, source: object): void;
}
