// Enforces the limits on watches: their number, their prefixes, and those with a connection each.
// One application may use half of each, so that it cannot lock the others out.
import { KvError } from "../../../shared/errors.ts";
import { SINGLE_WATCHES_MAX, WATCH_PREFIX_BYTES_MAX, WATCHES_MAX } from "../../../shared/limits.ts";

const RESOURCES = ["singles", "watches", "bytes"] as const;
type Resource = (typeof RESOURCES)[number];
export type Use = Readonly<Partial<Record<Resource, number>>>;

const LIMITS: Readonly<Record<Resource, number>> = {
  singles: SINGLE_WATCHES_MAX,
  watches: WATCHES_MAX,
  bytes: WATCH_PREFIX_BYTES_MAX,
};

const UNITS: Readonly<Record<Resource, string>> = {
  singles: "watches over REST",
  watches: "watches",
  bytes: "bytes of watched prefixes",
};

export class WatchQuota {
  readonly #total = nothing();
  readonly #byApp = new Map<string, Record<Resource, number>>();

  /** @param app Undefined for an operator. @throws KvError OVERLOADED */
  take(app: string | undefined, use: Use): void {
    const own = app === undefined ? undefined : (this.#byApp.get(app) ?? nothing());
    for (const resource of RESOURCES) {
      const [wanted = 0, limit] = [use[resource], LIMITS[resource]];
      if (own && own[resource] + wanted > limit / 2) throw overloaded(`application ${app}`, limit / 2, resource);
      if (this.#total[resource] + wanted > limit) throw overloaded("the leader", limit, resource);
    }
    this.#count(app, use, 1);
  }

  release(app: string | undefined, use: Use): void {
    this.#count(app, use, -1);
  }

  #count(app: string | undefined, use: Use, sign: 1 | -1): void {
    for (const resource of RESOURCES) this.#total[resource] += sign * (use[resource] ?? 0);
    if (app === undefined) return;
    const own = this.#byApp.get(app) ?? nothing();
    for (const resource of RESOURCES) own[resource] += sign * (use[resource] ?? 0);
    if (RESOURCES.every((resource) => own[resource] === 0)) this.#byApp.delete(app);
    else this.#byApp.set(app, own);
  }
}

function nothing(): Record<Resource, number> {
  return { singles: 0, watches: 0, bytes: 0 };
}

function overloaded(who: string, limit: number, resource: Resource): KvError {
  const text = `${who} has reached its limit of ${limit} ${UNITS[resource]}`;
  return new KvError("OVERLOADED", `${text}: close some watches, or cover several with one shorter prefix`);
}
