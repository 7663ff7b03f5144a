import type { Registry } from "../core/policy.js";

/** Reports whether a resource commits plainly although the client has no `plainCommit`. Without a name, any resource counts. */
export function commitsAloneAnyway({ routings }: Registry, resource?: string): boolean {
  return (resource === undefined ? [...routings.values()] : [routings.get(resource)]).some((routing) => routing?.commitsAlone);
}
