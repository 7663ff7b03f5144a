import { describeError } from "../../base/errors.js";
import { Ambient } from "../../core/ambient.js";
import type { Vote } from "../../transport/service.js";
import { deadlineHeader, decodeVotes, idHeader, votesHeader } from "./headers.js";

// The service's deadline is earlier by at most this many milliseconds, so its error arrives before the caller's timeout.
const responseMargin = 250;

/** Makes a request in the transaction of the context, if there is one. */
export async function fetchInContext(send: typeof fetch, input: string | URL | Request, init?: RequestInit): Promise<Response> {
  const request = typeof input === "object" && "headers" in input ? input : undefined;
  const headers = new Headers(init?.headers ?? request?.headers);
  // Headers that were copied from an incoming request would make the service join without this client's knowledge.
  headers.delete(idHeader);
  headers.delete(deadlineHeader);
  const ambient = Ambient.current();
  if (!ambient) return await send(input, { ...init, headers });

  const { attempt } = ambient;
  const { state } = attempt;
  attempt.checkOpen();
  state.pendingCalls++;
  const cancel = followSignal(init?.signal ?? request?.signal);
  try {
    if (!state.isTest) {
      await attempt.announceCall();
      const left = state.left();
      headers.set(idHeader, state.id);
      headers.set("gavel-votes-in", "header"); // fetch cannot read trailers.
      headers.set(deadlineHeader, String(Math.ceil(left - Math.min(left / 10, responseMargin))));
    }
    const response = await state.race(send(input, { ...init, headers, signal: cancel.signal }));
    recordResponse(ambient, response);
    return response;
  } catch (error) {
    cancel.abort(error);
    ambient.fail(new Error(`a request to a service failed: ${removeCredentials(describeError(error))}`, { cause: error }));
    throw error;
  } finally {
    state.pendingCalls--;
    state.foreignWork++;
  }
}

/** Removes the user and password from the URLs in a text. */
function removeCredentials(text: string): string {
  return text.replace(/:\/\/[^/]*@/g, "://");
}

/** Returns a controller, with a signal that the program's signal also aborts. */
function followSignal(signal: AbortSignal | undefined): Pick<AbortController, "abort" | "signal"> {
  const own = new AbortController();
  if (!signal) return own;
  // Node.js before 18.17 lacks AbortSignal.any. The request then outlives its failed transaction.
  const { any } = AbortSignal as { any?: (signals: AbortSignal[]) => AbortSignal };
  return { abort: (reason) => own.abort(reason), signal: any?.call(AbortSignal, [signal, own.signal]) ?? signal };
}

/** Takes the votes of a response, or fails the transaction. It throws only if the status does not show the failure. */
function recordResponse(ambient: Ambient, { status, headers, url }: Response): void {
  const { attempt } = ambient;
  const votes: Vote[] | undefined = attempt.state.isTest ? [] : decodeVotes(attempt.state.id, headers.get(votesHeader) ?? "");
  const veto = votes?.find(({ vote }) => vote === "VOTE_NO");
  const answered = `${url ? removeCredentials(url).replace(/\?.*/, "") : "the service"} answered ${String(status)}`;
  if (status >= 400 || veto) {
    const failure = ambient.fail(Object.assign(new Error(answered + (veto?.reason ? `: ${veto.reason}` : "")), { code: veto?.sqlstate }));
    if (status < 400) throw failure;
    // The program usually throws its own error for the status, and that error lacks the service's SQLSTATE.
    attempt.state.isCallFailure ||= attempt.state.failure === failure;
  } else if (votes) {
    attempt.addRemoteVotes(votes);
  } else {
    const advice = headers.get("trailer")?.toLowerCase().includes(votesHeader)
      ? "with its votes in a trailer, which fetch cannot read; keep that response below 16 MiB, and update gavel in the service"
      : "without valid votes; install gavel's middleware in the service, or make the request inside gavel.detached";
    throw ambient.fail(new Error(`${answered} ${advice}`));
  }
}
