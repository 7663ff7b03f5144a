import { currentContext } from "../../core/context.js";
import type { Context } from "../../core/context.js";

export interface HttpContext extends Context {
  /** The request of another service that the code handles. It stays set in detached and separate work. */
  readonly request?: object | undefined;
  /** Identifies the call of a middleware or handler that has started the code. */
  readonly step?: { readonly startedAt: number } | undefined;
  /** Each function ends the response's wait for one of the handlers around the code. */
  readonly handlerEnds?: readonly (() => void)[] | undefined;
}

export const currentHttpContext: () => HttpContext = currentContext;
