// The limits on watches.
import { expect, test } from "vitest";
import { WatchQuota } from "../../../../coordinator/core/watch/quota.ts";
import { SINGLE_WATCHES_MAX, WATCH_PREFIX_BYTES_MAX, WATCHES_MAX } from "../../../../shared/limits.ts";

test.each([
  ["watches", WATCHES_MAX],
  ["bytes", WATCH_PREFIX_BYTES_MAX],
  ["singles", SINGLE_WATCHES_MAX],
])(
  "an application gets half of the %s, all together get no more than all, and a refusal takes nothing",
  (name, max) => {
    const quota = new WatchQuota();
    quota.take("shop", { [name]: max / 2 });
    expect(() => quota.take("shop", { [name]: 1 })).toThrow(`application shop has reached its limit of ${max / 2} `);
    quota.take("blog", { [name]: 1 });
    quota.take(undefined, { [name]: max / 2 - 1 });
    for (const app of ["blog", undefined])
      expect(() => quota.take(app, { [name]: 1 })).toThrow(`the leader has reached its limit of ${max} `);
    quota.release("shop", { [name]: 1 });
    quota.take("blog", { [name]: 1 });
    expect(() => quota.take("shop", { [name]: 1 })).toThrow("the leader has reached");
  },
);
